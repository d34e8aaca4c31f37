//! Decodes transactions nested as deeply as Go allows; prost stops at 100 nested messages.
//!
//! Only the nesting is decoded here; prost decodes all other fields. Decoding, executing and dropping such a
//! transaction are recursive, and need a stack of `state::STACK_BYTES`.

use crate::etcdserverpb::{RequestOp, TxnRequest, request_op::Request};
use bytes::{Buf, Bytes};
use prost::{
    DecodeError, Message,
    encoding::{self, DecodeContext, WireType, decode_key},
};

/// Maximum depth of nested messages that Go's decoder accepts. Each level of a transaction is two messages deep
/// (`TxnRequest` and `RequestOp`); the log entry's envelope and the innermost request add one message each.
const MESSAGES_MAX: usize = 10_000;
/// Maximum nesting depth of transactions.
pub const DEPTH_MAX: usize = (MESSAGES_MAX - 2) / 2;

/// Why a transaction could not be decoded.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error(transparent)]
    Malformed(#[from] DecodeError),
    #[error("exceeded maximum recursion depth")]
    TooDeep,
}

/// Decodes a transaction from a request or a log entry. Its keys and values are slices of `body`.
pub fn decode(body: Bytes) -> Result<TxnRequest, Error> {
    let mut txn = TxnRequest::default();
    merge(&mut txn, body, DEPTH_MAX)?;
    Ok(txn)
}

/// Decodes the fields in `body` into `txn`. `depth` is the number of transaction levels still allowed, including `txn`.
fn merge(txn: &mut TxnRequest, mut body: Bytes, depth: usize) -> Result<(), Error> {
    let depth = depth.checked_sub(1).ok_or(Error::TooDeep)?;
    while body.has_remaining() {
        match decode_key(&mut body)? {
            (2, WireType::LengthDelimited) => txn.success.push(operation(take(&mut body)?, depth)?),
            (3, WireType::LengthDelimited) => txn.failure.push(operation(take(&mut body)?, depth)?),
            (tag, wire_type) => txn.merge_field(tag, wire_type, &mut body, DecodeContext::default())?,
        }
    }
    Ok(())
}

/// Decodes one operation. `depth` is the number of transaction levels still allowed inside it.
fn operation(mut body: Bytes, depth: usize) -> Result<RequestOp, Error> {
    let mut operation = RequestOp::default();
    while body.has_remaining() {
        match decode_key(&mut body)? {
            (4, WireType::LengthDelimited) => {
                // Protobuf merges repeated occurrences of a singular message field.
                let mut nested = match operation.request.take() {
                    Some(Request::RequestTxn(first)) => first,
                    _ => TxnRequest::default(),
                };
                merge(&mut nested, take(&mut body)?, depth)?;
                operation.request = Some(Request::RequestTxn(nested));
            }
            (tag, wire_type) => operation.merge_field(tag, wire_type, &mut body, DecodeContext::default())?,
        }
    }
    Ok(operation)
}

/// The content of a length-delimited field.
fn take(body: &mut Bytes) -> Result<Bytes, DecodeError> {
    let mut content = Bytes::new();
    encoding::bytes::merge(WireType::LengthDelimited, &mut content, body, DecodeContext::default())?;
    Ok(content)
}
