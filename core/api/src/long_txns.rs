//! Limits the total size of the very large transactions that are in progress at once.
//!
//! Nested transactions can hold many times more operations than `--max-txn-ops`, and a decoded operation takes far more
//! memory than its encoding. Once a transaction is applied, its response cannot be refused, and may have to wait. So the
//! limit is checked before the transaction is proposed.

use crate::{
    env::Env,
    status,
    waits::{Requester, Wait},
};
use call::{CallId, Purpose, Status};
use proto::etcdserverpb::RequestOp;
use std::collections::BTreeMap;

/// The memory of one compare or operation, as a decoded request or as its part of a response.
const ITEM_BYTES: usize = size_of::<RequestOp>();

#[derive(Debug, Default)]
pub struct LongTxns {
    /// The number of compares and operations in each admitted transaction. Calls that have ended are removed by the
    /// next [`LongTxns::admit`].
    items: BTreeMap<CallId, usize>,
}

impl LongTxns {
    /// Admits a transaction with `items` compares and operations, or refuses it for lack of memory. This visits all
    /// waiting calls, which takes less time than decoding such a transaction.
    pub fn admit(&mut self, id: CallId, items: usize, env: &Env<'_>) -> Result<(), Status> {
        let items_max = env.budget.decoded_request_bytes_max() / ITEM_BYTES;
        if items > items_max {
            return Err(status::txn_exceeds_memory(items, items_max));
        }

        let still_waiting = |wait: &Wait| match wait.requester {
            Requester::Client(id) => Some((id, *self.items.get(&id)?)),
            Requester::Peer(_) => None,
        };
        self.items = env.waits.iter().filter_map(still_waiting).collect();

        // Also count applied transactions whose responses still wait for a reader thread. Their memory is charged to
        // `Purpose::Scans`, together with that of range reads. Range reads use at most half of the budget, so any excess
        // over that half belongs to transactions.
        let queued_bytes = env.budget.used_for(Purpose::Scans).saturating_sub(env.budget.limit() / 2);
        if items + self.items.values().sum::<usize>() + queued_bytes / ITEM_BYTES > items_max {
            return Err(status::too_many_requests());
        }
        self.items.insert(id, items);
        Ok(())
    }
}
