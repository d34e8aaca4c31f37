//! The entries that etcd 3.7 refuses, but that an older Go release applies. `docs/upgrade.md` lists the differences.
//!
//! A member proposes no such entry while Go members may be in the cluster. The proposals of Go members are applied with
//! [`Context::apply_checks`].

use crate::{
    ApplyChecks, Context, Reject, State,
    auth::{Caller, Refusal},
    command::Command,
    kv::check_revision,
    version::V3_7,
};
use proto::etcdserverpb::{RangeRequest, TxnRequest, request_op::Request};

impl State {
    pub fn may_have_older_go(&self) -> bool {
        self.members.version().is_none_or(|version| version < V3_7)
    }

    pub(super) fn checks(&self, context: &Context) -> ApplyChecks {
        if self.may_have_older_go() { context.apply_checks } else { ApplyChecks::All }
    }

    /// True if the command's result depends on [`Context::apply_checks`].
    pub(super) fn is_disputed(&self, caller: &Caller, command: &Command<'_>) -> bool {
        let auth = &self.auth;
        let leases = &self.store.leases;
        let passes = |checks| match command {
            Command::Txn(request) => auth.check_txn(caller, leases, request, checks).is_ok(),
            Command::LeaseRevoke(request) => auth.check_revoke(caller, leases, request.id, checks).is_ok(),
            Command::Auth(request) => auth.check_request(caller, request, checks).is_ok(),
            _ => true,
        };

        // Compare the checks of the newest release with those of the oldest.
        self.may_have_older_go() && passes(ApplyChecks::All) != passes(ApplyChecks::AnyGrant)
    }

    /// Predicts a command's rejection before it is proposed. It is asked beside older Go members, and for a caller that
    /// is no user.
    pub fn foresee_refusal(&self, caller: &Caller, command: &Command<'_>) -> Option<Reject> {
        self.refusal(caller, command, &Context::default()).or_else(|| match command {
            Command::Auth(request) => self.auth.foresee(caller, request).err().map(Reject::from),
            // A transaction that holds only empty transactions needs no permission.
            Command::Txn(_) if self.auth.check_authenticated(caller).is_err() => {
                Some(Refusal::UserEmpty.into())
            }
            // The branch that will run is not known yet.
            Command::Txn(request) => past_reads(request).find_map(|range| {
                check_revision(range, self.revision(), self.mvcc().compact_revision()).err()
            }),
            _ => None,
        })
    }
}

/// The outermost ranges that name a revision. Before 3.7, only the proposer checks them.
pub fn past_reads(request: &TxnRequest) -> impl Iterator<Item = &RangeRequest> {
    request.success.iter().chain(&request.failure).filter_map(|op| match &op.request {
        Some(Request::RequestRange(range)) if range.revision != 0 => Some(range),
        _ => None,
    })
}
