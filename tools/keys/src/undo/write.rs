//! One key's part of a transaction.

use proto::{
    etcdserverpb::{Compare, DeleteRangeRequest, PutRequest, RangeRequest, RequestOp, request_op::Request},
    mvccpb::KeyValue,
};

use super::comparison::Mismatch;
use crate::edit::guard;

#[derive(Clone)]
pub struct Write {
    pub key: Vec<u8>,
    /// The mod revision that the key must still have; 0 if it must not exist.
    pub mod_revision: i64,
    /// `None` deletes the key.
    pub past: Option<KeyValue>,
    /// True if the key already has this state, and only needs a new revision.
    pub is_repeat: bool,
}

impl Write {
    /// Copies the key and the value, which may each keep a whole page in memory.
    pub fn new(mismatch: &Mismatch) -> Write {
        let copy = |row: &KeyValue| KeyValue {
            value: row.value.to_vec().into(),
            lease: row.lease,
            ..KeyValue::default()
        };
        Write {
            key: mismatch.row().key.to_vec(),
            mod_revision: mismatch.present.as_ref().map_or(0, |row| row.mod_revision),
            past: mismatch.past.as_ref().map(copy),
            is_repeat: false,
        }
    }

    /// The key counts twice, because the guard has it too.
    pub fn bytes(&self) -> usize {
        2 * self.key.len() + self.past.as_ref().map_or(0, |row| row.value.len())
    }

    pub fn lease(&self) -> i64 {
        self.past.as_ref().map_or(0, |row| row.lease)
    }

    pub fn guard(&self) -> Compare {
        guard(&self.key, self.mod_revision)
    }

    pub fn operation(&self) -> RequestOp {
        let key = self.key.clone().into();
        let request = match &self.past {
            Some(row) => Request::RequestPut(PutRequest {
                key,
                value: row.value.clone(),
                lease: row.lease,
                ..PutRequest::default()
            }),
            None => Request::RequestDeleteRange(DeleteRangeRequest { key, ..DeleteRangeRequest::default() }),
        };
        RequestOp { request: Some(request) }
    }

    pub fn read(&self) -> RequestOp {
        let range = RangeRequest { key: self.key.clone().into(), ..RangeRequest::default() };
        RequestOp { request: Some(Request::RequestRange(range)) }
    }
}
