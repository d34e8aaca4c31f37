//! Protobuf varints, for messages that are encoded without prost on hot paths.

use bytes::BufMut;
use prost::encoding::encoded_len_varint;

/// A mask with the varint continuation bit (0x80) set in each of its eight bytes.
const MORE: u64 = 0x8080_8080_8080_8080;

/// Appends a varint, writing up to eight bytes at once. prost writes byte by byte, which is slow for 64-bit IDs of up
/// to ten bytes.
#[inline]
pub fn put_varint(number: u64, out: &mut impl BufMut) {
    match number {
        ..0x80 => out.put_u8(number as u8),
        0x80..0x4000 => out.put_slice(&[number as u8 | 0x80, (number >> 7) as u8]),
        _ => put_long_varint(number, out),
    }
}

fn put_long_varint(number: u64, out: &mut impl BufMut) {
    let (bytes, len) = varint(number);
    out.put_slice(&bytes[..len]);
}

/// Returns an array that begins with a varint, and the length of that varint.
#[inline]
pub fn varint(number: u64) -> ([u8; 10], usize) {
    let len = encoded_len_varint(number);
    // The last byte has no continuation bit.
    let more = if len > 8 { MORE } else { MORE & ((1 << (8 * (len - 1))) - 1) };
    let mut bytes = [1; 10];
    bytes[..8].copy_from_slice(&(spread(number) | more).to_le_bytes());
    // Bit 63 doubles as the ninth byte's continuation bit: it is set exactly if a tenth byte follows.
    bytes[8] = (number >> 56) as u8;
    (bytes, len)
}

/// Spreads the lowest 56 bits over eight bytes, by splitting them into groups of 28, then 14, then 7 bits.
fn spread(number: u64) -> u64 {
    let halves = (number & 0x0fff_ffff) | (number & 0x00ff_ffff_f000_0000) << 4;
    let quarters = (halves & 0x0000_3fff_0000_3fff) | (halves & 0x0fff_c000_0fff_c000) << 2;
    (quarters & 0x007f_007f_007f_007f) | (quarters & 0x3f80_3f80_3f80_3f80) << 1
}
