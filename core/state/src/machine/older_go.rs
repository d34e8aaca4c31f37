//! Handles entries that etcd 3.7 rejects at apply, but that an older Go release applies. `docs/migrate.md` lists the differences.
//!
//! While older Go members may be in the cluster, this member proposes no such entry. It applies the proposals of Go
//! members with the checks of their release, [`Context::apply_checks`].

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

    /// True if etcd releases differ on whether the command passes its permission checks, so that its result depends on
    /// [`Context::apply_checks`].
    pub(super) fn is_disputed(&self, caller: &Caller, command: &Command<'_>) -> bool {
        let auth = &self.auth;
        let leases = &self.store.leases;
        let passes = |checks| match command {
            Command::Txn(request) => auth.check_txn(caller, leases, request, checks).is_ok(),
            Command::LeaseRevoke(request) => auth.check_revoke(caller, leases, request.id, checks).is_ok(),
            Command::Auth(request) => auth.check_request(caller, request, checks).is_ok(),
            _ => true,
        };

        // `All` selects the permission checks of the newest etcd release, and `AnyGrant` those of the oldest.
        self.may_have_older_go() && passes(ApplyChecks::All) != passes(ApplyChecks::AnyGrant)
    }

    /// Predicts whether a command would be rejected at apply, before it is proposed. It is used while older Go members,
    /// which check less at apply, may be in the cluster. It also keeps the requests of callers that are not a known
    /// user out of the log.
    pub fn foresee_refusal(&self, caller: &Caller, command: &Command<'_>) -> Option<Reject> {
        self.refusal(caller, command, &Context::default()).or_else(|| match command {
            Command::Auth(request) => self.auth.foresee(caller, request).err().map(Reject::from),
            // Reject an unauthenticated caller explicitly. A transaction that holds only empty transactions touches no
            // key, so it passes the permission checks.
            Command::Txn(_) if self.auth.check_authenticated(caller).is_err() => {
                Some(Refusal::UserEmpty.into())
            }
            // Check the revisions of the ranges in both branches, because it is not yet known which branch will run.
            Command::Txn(request) => past_reads(request).find_map(|range| {
                check_revision(range, self.revision(), self.mvcc().compact_revision()).err()
            }),
            _ => None,
        })
    }
}

/// The ranges in either branch of a transaction that ask for a specific revision, excluding nested transactions. Before
/// etcd 3.7, only the proposing member checks those revisions.
pub fn past_reads(request: &TxnRequest) -> impl Iterator<Item = &RangeRequest> {
    request.success.iter().chain(&request.failure).filter_map(|op| match &op.request {
        Some(Request::RequestRange(range)) if range.revision != 0 => Some(range),
        _ => None,
    })
}
