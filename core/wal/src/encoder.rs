//! The pending buffer: records framed and checksummed, waiting to be written.
//!
//! A message is encoded once, at its final place in the buffer; only its frame header,
//! whose length depends on the CRC, is filled in afterwards. No allocation per record once the buffer has grown.
//!
//! ```text
//!  0         8                                          8+len     8+len+pad
//!  +---------+------------------------------------------+---------+
//!  | length  | 08 kind | 10 crc | 1a n | data (n bytes) | 0 * pad |
//!  +---------+------------------------------------------+---------+
//!  length, little-endian: bits 0..56 = len; if pad > 0 the top byte is 0x80 | pad
//! ```

use prost::Message;

/// When this many bytes of appended records are buffered in memory, they are written to the segment file, without a sync.
/// So the same memory serves a large batch piece by piece.
pub const PENDING_MAX_BYTES: usize = 512 << 10;
/// Maximum capacity in bytes that the buffer of unwritten records keeps after its contents have been written to the file.
/// It has room for the largest request that a member accepts by default.
const PENDING_KEEP_BYTES: usize = 4 << 20;

/// Bytes of the length field before each record.
pub(crate) const FRAME_BYTES: usize = 8;
/// Frames start at multiples of this, so that a length field never straddles two sectors.
pub(crate) const ALIGN_BYTES: usize = 8;
/// This flag in the top byte of the length field says that the low three bits of that byte count the padding bytes.
pub(crate) const PAD_FLAG: u8 = 0x80;

/// Protobuf tag (field number and wire type) of `walpb.Record.type`.
pub(crate) const TAG_TYPE: u8 = 0x08;
/// Protobuf tag of `walpb.Record.crc`.
pub(crate) const TAG_CRC: u8 = 0x10;
/// Protobuf tag of `walpb.Record.data`.
const TAG_DATA: u8 = 0x1a;
/// Maximum bytes of a 32-bit CRC encoded as a varint.
const CRC_VARINT_MAX: usize = 5;
/// Maximum bytes of a frame before the data field's tag: the length field, the type with its tag, and the CRC with its
/// tag.
const PREFIX_MAX: usize = FRAME_BYTES + 2 + 1 + CRC_VARINT_MAX;

/// `walpb.Record.type`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    Metadata = 1,
    Entry = 2,
    State = 3,
    Crc = 4,
    Snapshot = 5,
}

impl Kind {
    pub(crate) fn from_wire(number: i64) -> Option<Kind> {
        match number {
            1 => Some(Kind::Metadata),
            2 => Some(Kind::Entry),
            3 => Some(Kind::State),
            4 => Some(Kind::Crc),
            5 => Some(Kind::Snapshot),
            _ => None,
        }
    }
}

/// Records not yet written, and the running CRC after the last of them.
#[derive(Debug)]
pub(crate) struct Encoder {
    pending: Vec<u8>,
    crc: u32,
    pub(crate) written: Written,
}

/// The number of records and bytes appended since the log was opened, including those that are still buffered in memory.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Written {
    pub records: u64,
    pub bytes: u64,
}

impl Encoder {
    /// Continues a log whose last record left the running CRC at `crc` (0 for a new log).
    pub(crate) fn new(crc: u32) -> Self {
        Encoder { pending: Vec::new(), crc, written: Written::default() }
    }

    pub(crate) fn pending(&self) -> &[u8] {
        &self.pending
    }

    /// Appends zero padding after the last buffered record. The caller must then write and clear the buffer before it
    /// appends another record.
    pub(crate) fn pad(&mut self, bytes: usize) {
        self.pending.resize(self.pending.len() + bytes, 0);
    }

    /// Discards the pending bytes, and shrinks the buffer after an unusually large batch.
    pub(crate) fn clear(&mut self) {
        self.pending.clear();
        self.pending.shrink_to(PENDING_KEEP_BYTES);
    }

    /// Appends a record whose data is `message`.
    pub(crate) fn message<M: Message>(&mut self, kind: Kind, message: &M) {
        let data_len = message.encoded_len();
        let start = self.begin(data_len);
        message.encode(&mut self.pending).expect("a Vec has room");
        self.finish(start, kind, data_len);
    }

    /// Appends a record whose data is already encoded.
    pub(crate) fn bytes(&mut self, kind: Kind, data: &[u8]) {
        let start = self.begin(data.len());
        self.pending.extend_from_slice(data);
        self.finish(start, kind, data.len());
    }

    /// Appends the record that begins a segment: the running CRC, without data.
    pub(crate) fn crc_mark(&mut self) {
        let start = self.pending.len();
        self.pending.resize(start + PREFIX_MAX, 0);
        let len = self.prefix(start, Kind::Crc);
        self.frame(start, len);
    }

    /// Appends a sync point, which marks everything before it as durable: a CRC record whose data is its own offset in
    /// the segment.
    pub(crate) fn sync_point(&mut self, offset: u64) {
        self.crc_with(&offset.to_le_bytes());
    }

    /// Appends a record that stores the segment file's length, so that a reader can detect truncation. It is a CRC record
    /// whose data is the length, followed by its bitwise complement.
    pub(crate) fn length_note(&mut self, bytes: u64) {
        self.crc_with([bytes.to_le_bytes(), (!bytes).to_le_bytes()].as_flattened());
    }

    /// Appends a CRC record that carries `data`. As in every CRC record, the data does not enter the running CRC.
    fn crc_with(&mut self, data: &[u8]) {
        let start = self.pending.len();
        self.pending.resize(start + PREFIX_MAX, 0);
        let prefix = self.prefix(start, Kind::Crc);
        self.pending.truncate(start + FRAME_BYTES + prefix);

        self.pending.extend_from_slice(&[TAG_DATA, data.len() as u8]);
        self.pending.extend_from_slice(data);
        self.frame(start, self.pending.len() - start - FRAME_BYTES);
    }

    /// Leaves room for the longest header of a record with `data_len` bytes of data; returns where the frame starts.
    fn begin(&mut self, data_len: usize) -> usize {
        let start = self.pending.len();
        let header = PREFIX_MAX + 1 + varint_len(data_len as u64);
        self.pending.reserve(header + data_len + ALIGN_BYTES);
        self.pending.resize(start + header, 0);
        start
    }

    /// Completes the record that starts at `start`, whose data is at the end of the buffer: computes its CRC and fills in
    /// its header. `begin` left room for the longest possible header, so if the CRC's varint is shorter, the data is moved
    /// to close the gap.
    fn finish(&mut self, start: usize, kind: Kind, data_len: usize) {
        let data_at = start + PREFIX_MAX + 1 + varint_len(data_len as u64);
        assert_eq!(
            self.pending.len(),
            data_at + data_len,
            "a message's encoding must have its announced length"
        );

        self.crc = crc32c::crc32c_append(self.crc, &self.pending[data_at..]);
        let prefix = self.prefix(start, kind);
        self.pending[start + FRAME_BYTES + prefix] = TAG_DATA;
        let tag = 1 + put_varint(&mut self.pending[start + FRAME_BYTES + prefix + 1..], data_len as u64);

        let data_to = start + FRAME_BYTES + prefix + tag;
        if data_to < data_at {
            self.pending.copy_within(data_at.., data_to);
        }
        self.frame(start, prefix + tag + data_len);
    }

    /// Writes the type and CRC fields; returns their length.
    fn prefix(&mut self, start: usize, kind: Kind) -> usize {
        let record = &mut self.pending[start + FRAME_BYTES..];
        record[0] = TAG_TYPE;
        record[1] = kind as u8;
        record[2] = TAG_CRC;
        3 + put_varint(&mut record[3..], u64::from(self.crc))
    }

    /// Writes the length field of a record of `len` bytes, and pads the record to a multiple of [`ALIGN_BYTES`].
    fn frame(&mut self, start: usize, len: usize) {
        let pad = len.wrapping_neg() % ALIGN_BYTES;
        let mut field = (len as u64).to_le_bytes();
        if pad > 0 {
            field[7] = PAD_FLAG | pad as u8;
        }
        self.pending[start..start + FRAME_BYTES].copy_from_slice(&field);

        self.pending.truncate(start + FRAME_BYTES + len);
        self.pending.resize(start + FRAME_BYTES + len + pad, 0);

        self.written.records += 1;
        self.written.bytes += (FRAME_BYTES + len + pad) as u64;
    }
}

fn varint_len(value: u64) -> usize {
    prost::encoding::encoded_len_varint(value)
}

/// Writes `value` as a varint at the beginning of `to`, and returns the number of bytes written.
fn put_varint(mut to: &mut [u8], value: u64) -> usize {
    let room = to.len();
    prost::encoding::encode_varint(value, &mut to);
    room - to.len()
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use proto::{etcdserverpb, walpb};

    /// The first three records of a log of Debian's etcd 3.4.23 (node 3d1b2e64d93d82cc, cluster c043e940eb0786d8).
    #[test]
    fn first_records_are_those_of_go() {
        let mut encoder = Encoder::new(0);
        encoder.crc_mark();
        let metadata = etcdserverpb::Metadata {
            node_id: Some(0x3d1b_2e64_d93d_82cc),
            cluster_id: Some(0xc043_e940_eb07_86d8),
        };
        encoder.message(Kind::Metadata, &metadata);
        encoder.message(
            Kind::Snapshot,
            &walpb::Snapshot { index: Some(0), term: Some(0), ..Default::default() },
        );
        let hex: String = encoder.pending().iter().map(|byte| format!("{byte:02x}")).collect();
        let expected = "0400000000000084\
            0804100000000000\
            1f00000000000081\
            080110f4a4b3f5011a1508cc85f6c9cdcccb8d3d10d88d9ed88ea8faa1c00100\
            0e00000000000082\
            080510c893f0ba0f1a04080010000000";
        assert_eq!(hex, expected);
    }

    #[test]
    fn a_large_batch_does_not_keep_its_memory() {
        let mut encoder = Encoder::new(0);
        encoder.bytes(Kind::Entry, &vec![7; 4 * PENDING_KEEP_BYTES]);
        encoder.clear();
        assert!(encoder.pending.capacity() <= PENDING_KEEP_BYTES);
    }

    /// Reference implementation: encodes a frame through `walpb.Record`.
    fn plain(crc: u32, kind: Kind, data: &[u8]) -> (Vec<u8>, u32) {
        let crc = crc32c::crc32c_append(crc, data);
        let record = walpb::Record {
            r#type: Some(kind as i64),
            crc: Some(crc),
            data: Some(bytes::Bytes::copy_from_slice(data)),
        };
        let body = record.encode_to_vec();
        let pad = (8 - body.len() % 8) % 8;
        let flags = if pad > 0 { (0x80 | pad as u64) << 56 } else { 0 };
        let mut frame = (body.len() as u64 | flags).to_le_bytes().to_vec();
        frame.extend(&body);
        frame.resize(8 + body.len() + pad, 0);
        (frame, crc)
    }

    proptest! {
        #[test]
        fn frames_are_records(
            first in any::<u32>(),
            records in prop::collection::vec(prop::collection::vec(any::<u8>(), 0..300), 0..40),
        ) {
            let mut encoder = Encoder::new(first);
            let mut expected = Vec::new();
            let mut crc = first;
            for data in &records {
                encoder.bytes(Kind::Entry, data);
                let (frame, next) = plain(crc, Kind::Entry, data);
                expected.extend(frame);
                crc = next;
            }
            prop_assert_eq!(encoder.pending(), &expected[..]);
        }

        /// The encoder leaves room for the longest CRC varint, and moves the data if the CRC turns out shorter. This test
        /// covers every varint length.
        #[test]
        fn short_crcs_leave_no_gap(bits in 0u32..33, data in prop::collection::vec(any::<u8>(), 1..40)) {
            let wanted = if bits == 0 { 0 } else { u32::MAX >> (32 - bits) };
            // A CRC is reversible: running it backwards over the data gives the seed that yields `wanted`.
            let seed = seed_for(wanted, &data);
            let mut encoder = Encoder::new(seed);
            encoder.bytes(Kind::State, &data);
            let (frame, crc) = plain(seed, Kind::State, &data);
            prop_assert_eq!(crc, wanted);
            prop_assert_eq!(encoder.pending(), &frame[..]);
        }
    }

    /// The initial CRC value for which checksumming `data` gives `wanted`.
    fn seed_for(wanted: u32, data: &[u8]) -> u32 {
        const POLYNOMIAL: u32 = 0x82f6_3b78;
        let mut state = !wanted;
        for byte in data.iter().rev() {
            for _ in 0..8 {
                state = if state >> 31 == 1 { ((state ^ POLYNOMIAL) << 1) | 1 } else { state << 1 };
            }
            state ^= u32::from(*byte);
        }
        !state
    }
}
