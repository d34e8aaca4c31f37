//! Writes JSON as Go's `encoding/json` does: on one line and in field order. The methods whose names begin with `some`
//! skip empty values, like Go's `omitempty`.

use base64::{Engine, engine::general_purpose::STANDARD};
use notation::json::{Escape, put_text};
use proto::etcdserverpb::ResponseHeader;
use proto::mvccpb::KeyValue;

/// Writes the members of one JSON object.
pub struct Object<'a> {
    out: &'a mut Vec<u8>,
    /// True until the first member is written.
    empty: bool,
}

impl<'a> Object<'a> {
    pub fn write(out: &'a mut Vec<u8>, fill: impl FnOnce(&mut Object)) {
        out.push(b'{');
        fill(&mut Object { out, empty: true });
        out.push(b'}');
    }

    /// Writes a number or boolean.
    pub fn always<T: std::fmt::Display>(&mut self, name: &str, value: T) -> &mut Self {
        self.name(name);
        self.out.extend_from_slice(value.to_string().as_bytes());
        self
    }

    /// Writes a number or boolean, unless it is zero or false.
    pub fn some<T: std::fmt::Display + Default + PartialEq>(&mut self, name: &str, value: T) -> &mut Self {
        if value != T::default() {
            self.always(name, value);
        }
        self
    }

    /// Writes a string.
    pub fn text(&mut self, name: &str, value: &str) -> &mut Self {
        self.name(name);
        string(self.out, value);
        self
    }

    /// Writes a string, unless it is empty.
    pub fn some_text(&mut self, name: &str, value: &str) -> &mut Self {
        if !value.is_empty() {
            self.text(name, value);
        }
        self
    }

    /// Writes bytes in base64, unless they are empty.
    pub fn some_bytes(&mut self, name: &str, value: &[u8]) -> &mut Self {
        if !value.is_empty() {
            self.name(name);
            base64(self.out, value);
        }
        self
    }

    pub fn object(&mut self, name: &str, fill: impl FnOnce(&mut Object)) -> &mut Self {
        self.name(name);
        Object::write(self.out, fill);
        self
    }

    /// Writes an object, unless `value` is `None`.
    pub fn some_object<T>(
        &mut self,
        name: &str,
        value: Option<&T>,
        fill: impl FnOnce(&T, &mut Object),
    ) -> &mut Self {
        if let Some(value) = value {
            self.object(name, |object| fill(value, object));
        }
        self
    }

    /// Writes an array; an empty one is `null`, like Go's nil slice.
    pub fn list<T>(&mut self, name: &str, items: &[T], each: impl Fn(&T, &mut Vec<u8>)) -> &mut Self {
        self.name(name);
        if items.is_empty() {
            self.out.extend_from_slice(b"null");
        } else {
            array(self.out, items, each);
        }
        self
    }

    /// Writes an array, unless it is empty.
    pub fn some_list<T>(&mut self, name: &str, items: &[T], each: impl Fn(&T, &mut Vec<u8>)) -> &mut Self {
        if !items.is_empty() {
            self.list(name, items, each);
        }
        self
    }

    /// Writes an array of objects; an empty one is `[]`.
    pub fn array<T>(&mut self, name: &str, items: &[T], fill: impl Fn(&T, &mut Object)) -> &mut Self {
        self.name(name);
        array(self.out, items, |item, out| Object::write(out, |object| fill(item, object)));
        self
    }

    /// Writes an array of objects, unless it is empty.
    pub fn some_objects<T>(&mut self, name: &str, items: &[T], fill: impl Fn(&T, &mut Object)) -> &mut Self {
        self.some_list(name, items, |item, out| Object::write(out, |object| fill(item, object)))
    }

    /// Writes `"header":{…}`, unless `header` is `None`.
    pub fn header(&mut self, header: Option<&ResponseHeader>) -> &mut Self {
        self.some_object("header", header, header_members)
    }

    fn name(&mut self, name: &str) {
        if !std::mem::replace(&mut self.empty, false) {
            self.out.push(b',');
        }
        string(self.out, name);
        self.out.push(b':');
    }
}

pub fn header_members(header: &ResponseHeader, object: &mut Object) {
    object
        .some("cluster_id", header.cluster_id)
        .some("member_id", header.member_id)
        .some("revision", header.revision)
        .some("raft_term", header.raft_term);
}

pub fn kv_members(kv: &KeyValue, object: &mut Object) {
    object
        .some_bytes("key", &kv.key)
        .some("create_revision", kv.create_revision)
        .some("mod_revision", kv.mod_revision)
        .some("version", kv.version)
        .some_bytes("value", &kv.value)
        .some("lease", kv.lease);
}

pub fn array<T>(out: &mut Vec<u8>, items: &[T], each: impl Fn(&T, &mut Vec<u8>)) {
    out.push(b'[');
    for (at, item) in items.iter().enumerate() {
        if at > 0 {
            out.push(b',');
        }
        each(item, out);
    }
    out.push(b']');
}

/// Writes a string literal with Go's HTML-safe escapes.
pub fn string(out: &mut Vec<u8>, text: &str) {
    put_text(text, Escape::Html, out);
}

/// Writes bytes as a string literal in standard, padded base64.
pub fn base64(out: &mut Vec<u8>, bytes: &[u8]) {
    out.push(b'"');
    out.extend_from_slice(STANDARD.encode(bytes).as_bytes());
    out.push(b'"');
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(fill: impl FnOnce(&mut Object), text: &str) {
        let mut out = Vec::new();
        Object::write(&mut out, fill);
        assert_eq!(String::from_utf8(out).unwrap(), text);
    }

    #[test]
    fn zero_values_are_left_out() {
        check(
            |object| {
                object.some("a", 0u64).some("b", true).some_text("c", "").some_bytes("d", b"").always("e", 0);
            },
            r#"{"b":true,"e":0}"#,
        );
        check(|object| _ = object.list("l", &[] as &[u8], |_, _| ()), r#"{"l":null}"#);
        check(
            |object| _ = object.some_objects("l", &[1, 2], |n, o| _ = o.always("n", n)),
            r#"{"l":[{"n":1},{"n":2}]}"#,
        );
    }

    #[test]
    fn strings_are_escaped_as_go_escapes_them() {
        check(
            |object| _ = object.text("s", "<a&b>\u{2028}\"\\\n\x08\x01\x7f\u{e9}"),
            "{\"s\":\"\\u003ca\\u0026b\\u003e\\u2028\\\"\\\\\\n\\b\\u0001\x7f\u{e9}\"}",
        );
    }
}
