//! The length of a part of a response, in both encodings that clients get.

use std::ops::Add;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Length {
    pub protobuf: usize,
    /// See [`crate::json_len`]. It may be left at 0 for a client of gRPC.
    pub json: usize,
}

impl Add for Length {
    type Output = Length;

    fn add(self, other: Length) -> Length {
        Length { protobuf: self.protobuf + other.protobuf, json: self.json + other.json }
    }
}
