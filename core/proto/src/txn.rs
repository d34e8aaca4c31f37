//! Decodes transactions nested as deeply as Go allows; prost stops at 100 nested messages.
//!
//! Only the nesting is decoded here; prost decodes all other fields. Decoding, executing and dropping such a
//! transaction are recursive, and need a stack of [`STACK_BYTES`].
//!
//! An *item* is a compare or an operation, at any depth. An item that takes two bytes on the wire takes over a hundred
//! once it is decoded. So a client's transaction is first read with [`fold`], which keeps only a summary.

use crate::etcdserverpb::{
    Compare, RequestOp, ResponseOp, TxnRequest, TxnResponse, request_op::Request, response_op::Response,
};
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

/// Stack size for a thread that handles transactions. They may be nested [`DEPTH_MAX`] deep, and a level takes 1.7 KB, or
/// 5 KB without optimization.
pub const STACK_BYTES: usize = 64 << 20;

/// A transaction with at most this many compares and operations may be decoded in full before it is validated against
/// limits such as `--max-txn-ops`. Decoding that many takes about 2 MiB.
pub const UNCHECKED_ITEMS_MAX: usize = 8192;

/// Why a transaction could not be decoded.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error(transparent)]
    Malformed(#[from] DecodeError),
    #[error("exceeded maximum recursion depth")]
    TooDeep,
}

#[derive(Clone, Copy, Debug)]
pub enum Branch {
    Success,
    Failure,
}

#[derive(Debug)]
pub enum Operation<T> {
    /// Any operation but a transaction.
    Plain(RequestOp),
    Nested(T),
}

/// An accumulator for the compares and operations of one encoded transaction. [`fold`] passes them to it one at a time, in
/// the order in which they are encoded.
pub trait Fold: Default {
    fn add_compare(&mut self, compare: Compare);
    fn add_operation(&mut self, branch: Branch, operation: Operation<Self>);
}

impl Fold for TxnRequest {
    fn add_compare(&mut self, compare: Compare) {
        push(&mut self.compare, compare);
    }

    fn add_operation(&mut self, branch: Branch, operation: Operation<TxnRequest>) {
        let operation = match operation {
            Operation::Plain(operation) => operation,
            Operation::Nested(txn) => RequestOp { request: Some(Request::RequestTxn(txn)) },
        };
        match branch {
            Branch::Success => push(&mut self.success, operation),
            Branch::Failure => push(&mut self.failure, operation),
        }
    }
}

/// Pushes `item`, but allocates room for only one item at first. `Vec` would allocate four, which wastes memory in a deep
/// chain of nested transactions with one item each.
fn push<T>(list: &mut Vec<T>, item: T) {
    if list.is_empty() {
        list.reserve_exact(1);
    }
    list.push(item);
}

/// The numbers of compares, success operations and failure operations in a transaction, for checking `--max-txn-ops`.
#[derive(Debug, Default)]
pub struct Lengths {
    compares: usize,
    branches: [usize; 2],
    /// The lowest `--max-txn-ops` that allows each of the transactions that are nested in this one.
    nested: usize,
}

impl Lengths {
    /// The lowest `--max-txn-ops` that allows the transaction.
    pub fn ops(&self) -> usize {
        let [success, failure] = self.branches;
        self.compares.max(success).max(failure) + self.nested
    }
}

impl Fold for Lengths {
    fn add_compare(&mut self, _: Compare) {
        self.compares += 1;
    }

    fn add_operation(&mut self, branch: Branch, operation: Operation<Lengths>) {
        self.branches[branch as usize] += 1;
        if let Operation::Nested(nested) = operation {
            self.nested = self.nested.max(nested.ops());
        }
    }
}

/// Decodes a transaction from a request or a log entry. Its keys and values are slices of `body`.
pub fn decode(body: Bytes) -> Result<TxnRequest, Error> {
    Ok(fold(body)?.0)
}

/// Decodes the transaction in `body` piece by piece, passing each compare and operation to a new accumulator `T`. Returns
/// the accumulator, and the number of compares and operations, including nested ones.
pub fn fold<T: Fold>(body: Bytes) -> Result<(T, usize), Error> {
    let mut txn = T::default();
    let mut items = 0;
    merge(&mut txn, body, DEPTH_MAX, &mut items)?;
    Ok((txn, items))
}

/// True if `body` has enough bytes to hold more than [`UNCHECKED_ITEMS_MAX`] compares and operations, at two bytes each.
pub fn may_be_long(body: &[u8]) -> bool {
    body.len() / 2 > UNCHECKED_ITEMS_MAX
}

/// True if the encoded transaction is known to have at most [`UNCHECKED_ITEMS_MAX`] compares and operations, so that
/// decoding it is cheap.
pub fn is_short(body: &Bytes) -> bool {
    !may_be_long(body) || fold::<Lengths>(body.clone()).is_ok_and(|(_, items)| items <= UNCHECKED_ITEMS_MAX)
}

/// Adds the fields in `body` to `txn`. `depth` is the number of transaction levels still allowed, including `txn`.
fn merge<T: Fold>(txn: &mut T, mut body: Bytes, depth: usize, items: &mut usize) -> Result<(), Error> {
    let depth = depth.checked_sub(1).ok_or(Error::TooDeep)?;
    while body.has_remaining() {
        match decode_key(&mut body)? {
            (1, WireType::LengthDelimited) => txn.add_compare(Compare::decode(take(&mut body)?)?),
            (tag @ (2 | 3), WireType::LengthDelimited) => {
                let branch = if tag == 2 { Branch::Success } else { Branch::Failure };
                txn.add_operation(branch, operation(take(&mut body)?, depth, items)?);
            }
            // Leave any other field to prost. It skips an unknown field, and rejects a known field that has the wrong wire type.
            (tag, wire_type) => {
                TxnRequest::default().merge_field(tag, wire_type, &mut body, DecodeContext::default())?;
                continue;
            }
        }
        *items += 1;
    }
    Ok(())
}

/// Decodes one operation. `depth` is the number of transaction levels still allowed inside it.
fn operation<T: Fold>(mut body: Bytes, depth: usize, items: &mut usize) -> Result<Operation<T>, Error> {
    let mut plain = RequestOp::default();
    let mut nested = None;

    // Follow protobuf's rules for a oneof: if the nested transaction (field 4) occurs several times, the occurrences are
    // merged, and if another kind of request follows, it replaces the transaction.
    while body.has_remaining() {
        match decode_key(&mut body)? {
            (4, WireType::LengthDelimited) => {
                plain.request = None;
                merge(nested.get_or_insert_default(), take(&mut body)?, depth, items)?;
            }
            (tag, wire_type) => {
                plain.merge_field(tag, wire_type, &mut body, DecodeContext::default())?;
                if plain.request.is_some() {
                    nested = None;
                }
            }
        }
    }
    Ok(nested.map_or(Operation::Plain(plain), Operation::Nested))
}

/// Decodes a member's response to a transaction.
pub fn decode_response(body: Bytes) -> Result<TxnResponse, Error> {
    response(body, DEPTH_MAX)
}

fn response(mut body: Bytes, depth: usize) -> Result<TxnResponse, Error> {
    let depth = depth.checked_sub(1).ok_or(Error::TooDeep)?;
    let mut txn = TxnResponse::default();
    while body.has_remaining() {
        match decode_key(&mut body)? {
            (3, WireType::LengthDelimited) => push(&mut txn.responses, response_op(take(&mut body)?, depth)?),
            (tag, wire_type) => txn.merge_field(tag, wire_type, &mut body, DecodeContext::default())?,
        }
    }
    Ok(txn)
}

fn response_op(mut body: Bytes, depth: usize) -> Result<ResponseOp, Error> {
    let mut operation = ResponseOp::default();
    while body.has_remaining() {
        match decode_key(&mut body)? {
            (4, WireType::LengthDelimited) => {
                operation.response = Some(Response::ResponseTxn(response(take(&mut body)?, depth)?));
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
