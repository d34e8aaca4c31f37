//! Checks that a list has every key once, in the requested order, and with the version and value that were written.

use super::{
    objects::{self, Objects},
    plan::{Method, Read},
};
use crate::response::{KeyValue, fields};
use prost::bytes::Bytes;

/// Field numbers of `RangeResponse`.
const KVS: u64 = 2;
const MORE: u64 = 3;
const COUNT: u64 = 4;

pub struct Check<'a> {
    objects: &'a Objects,
    versions: &'a [u64],
    method: Method,
    seen: Vec<bool>,
    /// The number of keys in all responses so far.
    pub received: usize,
    /// The number of keys that had arrived before the current request.
    received_before: usize,
    last_value: Bytes,
    /// The fields `more` and `count` of the last response. In a stream, only the last one has them.
    has_more: bool,
    count: u64,
}

impl<'a> Check<'a> {
    pub fn new(objects: &'a Objects, read: Read) -> Check<'a> {
        let versions = if read.is_old { &objects.old_versions } else { &objects.versions };
        Check {
            objects,
            versions,
            method: read.method,
            seen: vec![false; versions.len()],
            received: 0,
            received_before: 0,
            last_value: Bytes::new(),
            has_more: false,
            count: 0,
        }
    }

    /// Checks the keys of a `RangeResponse`.
    pub fn response(&mut self, response: &[u8]) -> Result<(), String> {
        self.has_more = false;
        self.count = 0;
        for field in fields(response) {
            match field.number {
                KVS => self.key_value(KeyValue::read(field.bytes))?,
                MORE => self.has_more = field.integer != 0,
                COUNT => self.count = field.integer,
                _ => {}
            }
        }
        Ok(())
    }

    fn key_value(&mut self, kv: KeyValue) -> Result<(), String> {
        let wrong = |problem| Err(format!("the key {} {problem}", kv.key.escape_ascii()));
        let number = objects::number_of(kv.key).filter(|&number| self.seen.get(number) == Some(&false));
        let Some(number) = number else { return wrong("is unknown or repeated") };

        let value = self.objects.value(number, self.versions[number]);
        if kv.version != self.versions[number] || kv.value != value {
            return wrong("has a wrong version or value");
        }
        let is_in_order = if self.method == Method::SortedByValue {
            self.last_value <= value
        } else {
            number == self.received
        };
        if !is_in_order {
            return wrong("is out of order");
        }

        self.seen[number] = true;
        self.received += 1;
        self.last_value = value;
        Ok(())
    }

    /// Checks the totals of a request that has ended. Returns true if another page must follow.
    pub fn end_request(&mut self) -> Result<bool, String> {
        let remaining = self.versions.len() - self.received_before;
        let expected = match self.method {
            Method::Pages(limit) => remaining.min(limit as usize),
            _ => remaining,
        };

        let got = (self.received - self.received_before, self.count as usize, self.has_more);
        let wanted = (expected, remaining, expected < remaining);
        self.received_before = self.received;
        if got != wanted {
            return Err(format!(
                "a request has ended with (keys, count, more) = {got:?} instead of {wanted:?}"
            ));
        }
        Ok(self.has_more)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use prost::Message;
    use proto::{etcdserverpb::RangeResponse, mvccpb};

    /// Returns whether a list of five keys passes after `change`.
    fn passes(read: Read, change: fn(&mut RangeResponse)) -> bool {
        let mut objects = Objects::new(5, 300);
        objects.advance(5);
        objects.advance(1);

        let kvs = objects.versions.iter().enumerate().map(|(number, &version)| mvccpb::KeyValue {
            key: objects::key(number).into(),
            value: objects.value(number, version),
            version: version.cast_signed(),
            ..Default::default()
        });
        let mut response = RangeResponse { kvs: kvs.collect(), count: 5, ..Default::default() };
        change(&mut response);

        let mut check = Check::new(&objects, read);
        check.response(&response.encode_to_vec()).and_then(|()| check.end_request()).is_ok()
    }

    #[test]
    fn a_wrong_list_is_found() {
        let range = Read::new("", Method::Range);
        assert!(passes(range, |_| {}));
        assert!(!passes(Read { is_old: true, ..range }, |_| {}));
        assert!(!passes(range, |list| list.kvs.truncate(4)));
        assert!(!passes(range, |list| list.kvs.swap(1, 2)));
        assert!(!passes(range, |list| list.kvs[1].value = vec![0; list.kvs[1].value.len()].into()));
        assert!(!passes(range, |list| list.count = 4));
    }

    #[test]
    fn a_sorted_list_ascends_by_value_and_repeats_no_key() {
        let sorted = Read::new("", Method::SortedByValue);
        assert!(passes(sorted, |list| list.kvs.sort_by_key(|kv| kv.value.clone())));
        assert!(!passes(sorted, |_| {}));
        assert!(!passes(sorted, |list| list.kvs = vec![list.kvs[0].clone(); 5]));
    }

    #[test]
    fn a_page_ends_at_its_limit_and_announces_more() {
        let pages = Read::new("", Method::Pages(2));
        assert!(!passes(pages, |_| {}));
        assert!(!passes(pages, |list| list.kvs.truncate(2)));
        assert!(passes(pages, |list| {
            list.kvs.truncate(2);
            list.more = true;
        }));
    }
}
