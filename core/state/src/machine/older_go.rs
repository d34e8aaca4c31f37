//! The entries that etcd 3.7 refuses, but that an older Go release applies. `docs/upgrade.md` lists the differences.
//!
//! A member proposes no such entry while Go members may be in the cluster. Those that Go members propose are applied with
//! [`Context::txn_checks`].

use crate::{
    Context, Reject, State, TxnChecks, auth::Caller, command::Command, kv::check_revision, version::V3_7,
};
use proto::etcdserverpb::{RangeRequest, TxnRequest, request_op::Request};

impl State {
    pub fn may_have_older_go(&self) -> bool {
        self.members.version().is_none_or(|version| version < V3_7)
    }

    /// True if the command's result depends on [`Context::txn_checks`].
    pub(super) fn is_disputed(&self, caller: &Caller, command: &Command<'_>) -> bool {
        let Command::Txn(request) = command else { return false };
        let passes = |checks| self.auth.check_txn(caller, &self.store.leases, request, checks).is_ok();
        self.may_have_older_go() && !passes(TxnChecks::All) && passes(TxnChecks::Outer)
    }

    /// The reason not to propose a command beside older Go members.
    pub fn foresee_refusal(&self, caller: &Caller, command: &Command<'_>) -> Option<Reject> {
        self.refusal(caller, command, &Context::default()).or_else(|| match command {
            Command::Auth(request) => self.auth.check_request(caller, request).err().map(Reject::from),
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
