//! The arguments of a call that has a single request message.

use crate::{auth::credentials::Credentials, status, waits::Deadline};
use bytes::Bytes;
use call::{CallId, Status};
use prost::Message;
use std::mem;

pub struct Call {
    pub id: CallId,
    /// The encoded request. [`Call::decode`] leaves this field empty.
    pub body: Bytes,
    pub credentials: Credentials,
    pub deadline: Deadline,
}

impl Call {
    pub fn decode<M: Message + Default>(&mut self) -> Result<M, Status> {
        M::decode(mem::take(&mut self.body)).map_err(|error| status::undecodable(&error))
    }

    /// Like [`Call::decode`], but fails with the error text that Go uses for server-streaming methods. It decodes a copy,
    /// because the body is a slice of a network buffer, which a stream would keep in memory.
    pub fn decode_for_stream<M: Message + Default>(&mut self) -> Result<M, Status> {
        M::decode(&mem::take(&mut self.body)[..]).map_err(|error| status::undecodable_in_stream(&error))
    }
}
