//! Applies lease grants, revocations and checkpoints.

use crate::{Error, Failure, Reject, Reply, State, header::header, lease::Event};
use mvcc::{KeyRange, RangeEnd};
use proto::etcdserverpb as pb;

impl State {
    /// Gives a lease its holder; see [`shares`]. The lease counts for the holder whenever it has no keys.
    pub fn set_lease_hold(&mut self, id: i64, hold: shares::Hold) {
        self.store.leases.set_hold(id, hold);
    }

    pub(super) fn lease_grant(&mut self, request: pb::LeaseGrantRequest) -> Result<(Reply, Event), Reject> {
        let id = request.id;
        let ttl = self.store.leases.grant(&mut self.store.buffer, id, request.ttl)?;

        let response = pb::LeaseGrantResponse {
            header: header(self.store.mvcc.revision()),
            id,
            ttl,
            error: String::new(),
        };
        Ok((Reply::LeaseGrant(response), Event::Granted { id, ttl }))
    }

    /// Removes the lease and, in the same batch, deletes its keys in ascending order at one revision.
    pub(super) fn lease_revoke(
        &mut self,
        request: pb::LeaseRevokeRequest,
    ) -> Result<(Reply, Event), Failure> {
        let id = request.id;
        let keys = self.store.leases.remove(&mut self.store.buffer, id)?;

        let mut write = self.store.mvcc.write(&mut self.store.buffer);
        let mut deleted = 0;
        for key in &keys {
            deleted += write.delete_range(&KeyRange { key: key.clone(), end: RangeEnd::Single }, |_, _| {});
        }
        write.end();

        if deleted != keys.len() {
            let reason = format!("{} keys of lease {id:x}, {deleted} of them alive", keys.len());
            return Err(Error::Inconsistent(reason).into());
        }

        let response = pb::LeaseRevokeResponse { header: header(self.store.mvcc.revision()) };
        Ok((Reply::LeaseRevoke(response), Event::Revoked { id }))
    }

    /// Records the remaining TTLs that the leader reported. They are persisted from cluster version 3.6 on, or with
    /// `checkpoint_persist`.
    pub(super) fn lease_checkpoint(&mut self, request: pb::LeaseCheckpointRequest) -> (Reply, Event) {
        let persist = self.options.checkpoint_persist
            || self.members.version().is_some_and(|version| version >= crate::version::V3_6);

        let mut ids = Vec::with_capacity(request.checkpoints.len());
        for checkpoint in request.checkpoints {
            self.store.leases.checkpoint(
                &mut self.store.buffer,
                checkpoint.id,
                checkpoint.remaining_ttl,
                persist,
            );
            ids.push(checkpoint.id);
        }

        let response = pb::LeaseCheckpointResponse { header: header(self.store.mvcc.revision()) };
        (Reply::LeaseCheckpoint(response), Event::Checkpointed { ids })
    }
}
