//! Generates random requests. Messages are filled from their descriptors, so that every field is covered.
//!
//! Values come from pools chosen by field name. The pools are small, so that requests hit the same keys, leases and
//! revisions. [`Generator::fix_up`] avoids requests that crash Go etcd or for which its result is unspecified.

use prost_reflect::{DynamicMessage, FieldDescriptor, Kind, MessageDescriptor, ReflectMessage, Value};
use seeded::Rng;

/// The probability that a field is set, in thousandths. Unlisted fields use [`DEFAULT_PERMILLE`].
const SET_PERMILLE: &[(&str, u64)] = &[
    ("key", 995),
    ("value", 900),
    ("result", 700),
    ("TTL", 1000),
    ("ID", 995),
    ("name", 995),
    ("version", 990),
    ("range_end", 350),
    ("prev_kv", 300),
    ("start_revision", 350),
    ("serializable", 300),
    ("progress_notify", 300),
    ("limit", 250),
    ("lease", 200),
    ("revision", 150),
    ("sort_order", 200),
    ("sort_target", 200),
    ("ignore_value", 40),
    ("ignore_lease", 60),
    ("min_mod_revision", 40),
    ("max_mod_revision", 40),
    ("min_create_revision", 40),
    ("max_create_revision", 40),
];
const DEFAULT_PERMILLE: u64 = 120;
/// The first letters of the usual keys, `a/0` to `f/9`. The keys that share a letter form a directory. A directory has
/// only ten keys, because Go's sort is stable only for up to twelve items.
const DIRECTORIES: &[u8] = b"abcdef";
const ODD_KEYS: &[&[u8]] = &[b"\0", b"a", b"a/", b"c/5\0", b"\xff", b"\xff\xff", b"zz"];
const VALUES: &[&[u8]] = &[b"", b"0", b"1", b"2", b"10", b"a longer value", b"\0\xff\x80", b"\xff"];
const LIMITS: &[i64] = &[1, 1, 2, 3, 5, 10, 11, 20, 100, -1, i64::MAX, i64::MIN];
/// TTLs above the server's maximum.
const TTLS_REFUSED: &[i64] = &[9_000_000_001, i64::MAX];
/// The smallest difference between two valid TTLs, in seconds, and also the smallest TTL. No lease expires during a
/// test with such a TTL. Servers list leases by remaining time, and the large difference keeps that order independent
/// of timing.
const TTL_STEP: i64 = 10_000;
/// The multiplier with which [`Generator::ttl`] turns a counter into a multiple of [`TTL_STEP`]. It is coprime to
/// [`TTL_MODULUS`], so the first 10,007 TTLs are all different, and come in a scrambled order.
const TTL_MULTIPLIER: i64 = 7919;
const TTL_MODULUS: i64 = 10_007;
/// The usual lease IDs are 1 to this number.
const LEASES: i64 = 8;
const ODD_LEASES: &[i64] = &[-3, i64::MAX, i64::MIN, 99];
const WATCH_IDS: &[i64] = &[1, 2, 3, 10, -5, i64::MAX];
const TEXTS: &[&str] = &["", "3.6", "3.7.0", "3.5", "x"];
/// Pairs of a weight and a length for repeated fields, such as the operations of a transaction.
const OPERATIONS: &[(u64, u64)] = &[(200, 0), (350, 1), (250, 2), (120, 3), (60, 4), (20, 8)];
/// Lengths around the limit of 128 operations.
const MANY_OPERATIONS: &[usize] = &[127, 128, 129];
const DEPTH_MAX: u32 = 4;
/// Weights of the `RequestOp` variants: range, put, delete, transaction.
const KINDS: &[(u64, usize)] = &[(30, 0), (45, 1), (12, 2), (13, 3)];

/// Generates requests that suit the servers' current revisions.
pub struct Generator {
    pub rng: Rng,
    pub revision: i64,
    pub compacted: i64,
    /// If true, no generated range has a `range_end` that sorts before its `key`, except the special value `\0`.
    pub in_order: bool,
    /// The number of TTLs generated so far.
    ttls: i64,
}

impl Generator {
    pub fn new(seed: u64) -> Generator {
        Generator { rng: Rng::new(seed), revision: 1, compacted: 0, in_order: false, ttls: 0 }
    }

    pub fn message(&mut self, descriptor: &MessageDescriptor) -> DynamicMessage {
        self.nested(descriptor, 0)
    }

    fn nested(&mut self, descriptor: &MessageDescriptor, depth: u32) -> DynamicMessage {
        let mut message = DynamicMessage::new(descriptor.clone());
        for field in descriptor.fields().filter(|field| field.containing_oneof().is_none()) {
            if field.is_list() {
                let items = self.list(&field, depth);
                message.set_field(&field, Value::List(items));
            } else if self.is_set(field.name()) {
                let value = self.value(&field, depth);
                message.set_field(&field, value);
            }
        }
        for oneof in descriptor.oneofs() {
            let fields: Vec<_> = oneof.fields().collect();
            let chosen = match descriptor.name() {
                // At the maximum depth, exclude the last variant, a nested transaction.
                "RequestOp" => *self.rng.weighted(&KINDS[..KINDS.len() - usize::from(depth >= DEPTH_MAX)]),
                _ => usize::try_from(self.rng.below(fields.len() as u64)).expect("an index"),
            };
            if !self.rng.permille(5) {
                let value = self.value(&fields[chosen], depth + 1);
                message.set_field(&fields[chosen], value);
            }
        }
        self.fix_up(&mut message, depth);
        message
    }

    fn is_set(&mut self, name: &str) -> bool {
        let permille = SET_PERMILLE
            .iter()
            .find(|(field, _)| *field == name)
            .map_or(DEFAULT_PERMILLE, |(_, permille)| *permille);
        self.rng.permille(permille)
    }

    fn list(&mut self, field: &FieldDescriptor, depth: u32) -> Vec<Value> {
        if depth == 0 && self.rng.permille(3) {
            let item = self.value(field, DEPTH_MAX);
            return vec![item; *self.rng.pick(MANY_OPERATIONS)];
        }
        // Lists of scalars, such as watch filters and URLs, are usually left empty.
        if !matches!(field.kind(), Kind::Message(_)) && !self.rng.permille(DEFAULT_PERMILLE) {
            return Vec::new();
        }
        let count = *self.rng.weighted(OPERATIONS);
        (0..count).map(|_| self.value(field, depth)).collect()
    }

    fn value(&mut self, field: &FieldDescriptor, depth: u32) -> Value {
        match field.kind() {
            Kind::Message(descriptor) => Value::Message(self.nested(&descriptor, depth)),
            Kind::Bool => Value::Bool(true),
            Kind::Enum(descriptor) => {
                let numbers: Vec<i32> = descriptor.values().map(|value| value.number()).collect();
                let undeclared = self.rng.permille(10);
                Value::EnumNumber(if undeclared { 9 } else { *self.rng.pick(&numbers) })
            }
            Kind::String => Value::String((*self.rng.pick(TEXTS)).to_owned()),
            Kind::Bytes if field.name() == "value" => Value::Bytes(self.rng.pick(VALUES).to_vec().into()),
            Kind::Bytes => Value::Bytes(self.key().into()),
            Kind::Uint64 => Value::U64(self.rng.below(9)),
            Kind::Int64 => Value::I64(match field.name() {
                "limit" => *self.rng.pick(LIMITS),
                "lease" | "ID" => self.lease(),
                "TTL" => self.ttl(),
                "version" => i64::try_from(self.rng.below(6)).expect("small"),
                "watch_id" => *self.rng.pick(WATCH_IDS),
                _ => self.revision(),
            }),
            other => unreachable!("no request has a field of kind {other:?}"),
        }
    }

    fn key(&mut self) -> Vec<u8> {
        if self.rng.permille(30) {
            return self.rng.pick(ODD_KEYS).to_vec();
        }
        vec![*self.rng.pick(DIRECTORIES), b'/', *self.rng.pick(b"0123456789")]
    }

    /// Returns the key fields of a random permission: one key, a directory, or all keys from a directory on.
    pub fn keys(&mut self) -> String {
        let directory = char::from(*self.rng.pick(DIRECTORIES));
        match self.rng.below(8) {
            0..3 => format!("key: '{directory}/{}'", self.rng.below(10)),
            3..7 => format!("key: '{directory}/' range_end: '{directory}0'"),
            _ => format!("key: '{directory}' range_end: '\\000'"),
        }
    }

    pub fn lease(&mut self) -> i64 {
        if self.rng.permille(30) { *self.rng.pick(ODD_LEASES) } else { 1 + self.below(LEASES) }
    }

    fn ttl(&mut self) -> i64 {
        if self.rng.permille(30) {
            return *self.rng.pick(TTLS_REFUSED);
        }
        self.ttls += 1;
        TTL_STEP * (1 + self.ttls * TTL_MULTIPLIER % TTL_MODULUS)
    }

    fn below(&mut self, bound: i64) -> i64 {
        i64::try_from(self.rng.below(u64::try_from(bound).expect("not negative"))).expect("below")
    }

    /// Returns a revision that is usually readable, and sometimes compacted, in the future or extreme.
    pub fn revision(&mut self) -> i64 {
        let readable = self.revision - self.compacted;
        match self.rng.below(100) {
            0..70 => self.revision - self.below(readable.max(1)),
            70..80 => self.revision,
            80..86 => self.revision + 1 + self.below(3),
            86..90 => self.compacted,
            90..94 => self.compacted - 1,
            94..96 => 1,
            _ => *self.rng.pick(&[-1, i64::MIN, i64::MAX]),
        }
    }

    /// Makes related fields consistent, and avoids the cases that cannot be compared with Go.
    fn fix_up(&mut self, message: &mut DynamicMessage, depth: u32) {
        if message.has_field_by_name("range_end") {
            self.set_range(message);
        }
        let usual = self.rng.permille(950);
        match message.descriptor().name() {
            "PutRequest" if usual => {
                for (ignored, field) in [("ignore_value", "value"), ("ignore_lease", "lease")] {
                    if message.has_field_by_name(ignored) {
                        message.clear_field_by_name(field);
                    }
                }
            }
            "Compare" if usual => {
                let targets = ["version", "create_revision", "mod_revision", "value", "lease"];
                let target = targets.iter().position(|name| message.has_field_by_name(name)).unwrap_or(0);
                let target = i32::try_from(target).expect("one of five");
                message.set_field_by_name("target", Value::EnumNumber(target));
            }
            // In a transaction, never delete with `range_end` `\0` (all keys from `key` on). Go etcd crashes if the
            // transaction then puts one of the deleted keys with `ignore_value` or `ignore_lease`.
            "DeleteRangeRequest" if depth > 0 && is(message, "range_end", b"\0") => {
                message.clear_field_by_name("range_end");
            }
            // Limit a sorted range to one directory, since Go's sort is stable only for few items.
            "RangeRequest"
                if message.has_field_by_name("sort_target") && message.has_field_by_name("range_end") =>
            {
                self.set_directory(message);
            }
            _ => {}
        }
    }

    /// Adjusts the range so that it usually contains keys.
    fn set_range(&mut self, message: &mut DynamicMessage) {
        match self.rng.below(100) {
            0..55 => self.set_directory(message),
            55..65 => message.set_field_by_name("range_end", Value::Bytes(vec![0].into())),
            65..75 => {
                message.set_field_by_name("key", Value::Bytes(vec![0].into()));
                message.set_field_by_name("range_end", Value::Bytes(vec![0].into()));
            }
            _ if self.in_order => put_in_order(message),
            _ => {}
        }
    }

    fn set_directory(&mut self, message: &mut DynamicMessage) {
        let directory = *self.rng.pick(DIRECTORIES);
        message.set_field_by_name("key", Value::Bytes(vec![directory, b'/'].into()));
        message.set_field_by_name("range_end", Value::Bytes(vec![directory, b'/' + 1].into()));
    }
}

fn put_in_order(message: &mut DynamicMessage) {
    let bytes = |field| message.get_field_by_name(field).map(|value| value.into_owned());
    let (Some(key), Some(end)) = (bytes("key"), bytes("range_end")) else { return };
    if end.as_bytes() < key.as_bytes() {
        message.set_field_by_name("key", end);
        message.set_field_by_name("range_end", key);
    }
}

fn is(message: &DynamicMessage, field: &str, bytes: &[u8]) -> bool {
    message
        .get_field_by_name(field)
        .is_some_and(|value| value.as_bytes().is_some_and(|held| held[..] == *bytes))
}
