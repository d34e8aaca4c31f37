//! Records the start and end of operations. An operation that has not ended has an unknown outcome.

use crate::operation::{Call, Operation, Outcome, Timestamp};

/// Identifies a recorded operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct OperationId(usize);

#[derive(Clone, Debug, Default)]
pub struct Recorder {
    operations: Vec<Operation>,
}

impl Recorder {
    /// Records the start of an operation. Call this before sending the request.
    pub fn call(&mut self, client: u64, call: Call, at: Timestamp) -> OperationId {
        self.operations.push(Operation {
            client,
            call,
            called: at,
            ended: Timestamp::MAX,
            outcome: Outcome::Unknown,
        });
        OperationId(self.operations.len() - 1)
    }

    /// Records the outcome of an operation. Call this after receiving the response.
    pub fn end(&mut self, id: OperationId, outcome: Outcome, at: Timestamp) {
        let operation = &mut self.operations[id.0];
        assert!(operation.ended == Timestamp::MAX, "an operation ends once: {operation}");
        assert!(at >= operation.called, "an operation ends after its call: {operation}");
        operation.ended = at;
        operation.outcome = outcome;
    }

    pub fn get(&self, id: OperationId) -> &Operation {
        &self.operations[id.0]
    }

    /// Returns the operations in call order. Operations in flight have an unknown outcome.
    pub fn operations(&self) -> &[Operation] {
        &self.operations
    }
}
