//! Reads fields of protobuf responses in place. Decoding them into messages would copy every value.

/// Field numbers of `WatchResponse`.
pub const WATCH_CREATED: u64 = 3;
pub const WATCH_CANCELED: u64 = 4;
pub const WATCH_EVENTS: u64 = 11;

#[derive(Clone, Copy, Debug, Default)]
pub struct Field<'a> {
    pub number: u64,
    /// The value of a varint field.
    pub integer: u64,
    /// The content of a length-delimited field.
    pub bytes: &'a [u8],
}

/// The fields of a message, up to the first that is malformed or has a wire type that etcd does not use.
pub fn fields(mut message: &[u8]) -> impl Iterator<Item = Field<'_>> {
    std::iter::from_fn(move || {
        if message.is_empty() {
            return None;
        }
        let tag = prost::encoding::decode_varint(&mut message).ok()?;
        let integer = prost::encoding::decode_varint(&mut message).ok()?;
        let bytes = match tag & 7 {
            0 => &[],
            2 => message.split_off(..usize::try_from(integer).ok()?)?,
            _ => return None,
        };
        Some(Field { number: tag >> 3, integer, bytes })
    })
}

/// Follows the field numbers of `path` through nested messages. An absent field is 0 or empty.
pub fn field<'a>(message: &'a [u8], path: &[u64]) -> Field<'a> {
    path.iter().fold(Field { bytes: message, ..Field::default() }, |outer, number| {
        fields(outer.bytes).find(|field| field.number == *number).unwrap_or_default()
    })
}

/// The revision in a response's header.
pub fn revision(response: &[u8]) -> u64 {
    field(response, &[1, 3]).integer
}

/// The parts of an `mvccpb.KeyValue` that the loads check.
#[derive(Clone, Copy, Debug, Default)]
pub struct KeyValue<'a> {
    pub key: &'a [u8],
    pub mod_revision: u64,
    pub version: u64,
    pub value: &'a [u8],
}

impl KeyValue<'_> {
    pub fn read(message: &[u8]) -> KeyValue<'_> {
        fields(message).fold(KeyValue::default(), |kv, field| match field.number {
            1 => KeyValue { key: field.bytes, ..kv },
            3 => KeyValue { mod_revision: field.integer, ..kv },
            4 => KeyValue { version: field.integer, ..kv },
            5 => KeyValue { value: field.bytes, ..kv },
            _ => kv,
        })
    }
}
