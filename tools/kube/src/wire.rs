//! Splits a protobuf message into its fields, without a schema.

/// Protobuf's highest field number.
const NUMBER_MAX: u64 = (1 << 29) - 1;

#[derive(Clone, Copy)]
pub(crate) enum Wire<'a> {
    Varint(u64),
    Fixed64(u64),
    Fixed32(u32),
    Bytes(&'a [u8]),
}

/// Returns the fields with their numbers, or `None` if `bytes` is not a message.
pub(crate) fn fields(mut bytes: &[u8]) -> Option<Vec<(u64, Wire<'_>)>> {
    let rest = &mut bytes;
    let mut fields = Vec::new();
    while !rest.is_empty() {
        let tag = varint(rest)?;
        let value = match tag & 7 {
            0 => Wire::Varint(varint(rest)?),
            1 => Wire::Fixed64(u64::from_le_bytes(rest.split_off(..8)?.try_into().ok()?)),
            2 => {
                let length = usize::try_from(varint(rest)?).ok()?;
                Wire::Bytes(rest.split_off(..length)?)
            }
            5 => Wire::Fixed32(u32::from_le_bytes(rest.split_off(..4)?.try_into().ok()?)),
            _ => return None,
        };

        if !(1..=NUMBER_MAX).contains(&(tag >> 3)) {
            return None;
        }
        fields.push((tag >> 3, value));
    }
    Some(fields)
}

/// Returns the content of the last field with this number, if that is a string, bytes or a message.
pub(crate) fn bytes_of<'a>(fields: &[(u64, Wire<'a>)], number: u64) -> Option<&'a [u8]> {
    match fields.iter().rfind(|(found, _)| *found == number)? {
        (_, Wire::Bytes(bytes)) => Some(bytes),
        _ => None,
    }
}

fn varint(rest: &mut &[u8]) -> Option<u64> {
    let mut value = 0;
    for shift in (0..64).step_by(7) {
        let byte = rest.split_off_first()?;
        value |= u64::from(byte & 0x7f) << shift;
        if byte & 0x80 == 0 {
            return Some(value);
        }
    }
    None
}
