//! The encoded length of a part of a response, both as protobuf (gRPC) and as JSON (the HTTP gateway).

use std::ops::Add;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Length {
    pub protobuf: usize,
    /// The length as JSON, computed by [`crate::json_len`]. It may be left at 0 if the response goes to a gRPC client.
    pub json: usize,
}

impl Add for Length {
    type Output = Length;

    fn add(self, other: Length) -> Length {
        Length { protobuf: self.protobuf + other.protobuf, json: self.json + other.json }
    }
}
