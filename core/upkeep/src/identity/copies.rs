//! Stops a member in `auto` mode that has a new address, and a different cluster token than the cluster that its data
//! comes from. That happens when volumes are restored into another Kubernetes namespace. Such a member belongs to another
//! deployment, so it must neither register its new address with that cluster, nor move its data aside and rejoin it.
//!
//! The transport of the original cluster refuses such a member, so raft need not wait for this check.

use crate::{
    Context, Outputs, Response,
    poll::Poll,
    status::{self, Process},
};
use member::Fault;
use messages::process::Status;

#[derive(Debug, Default)]
pub struct CopyCheck {
    /// The peer URLs whose status is awaited.
    pending: Poll<Vec<String>>,
    /// The peer URLs of a member that has answered with this member's cluster ID, but a different cluster token. If set,
    /// the local data is a copy taken from that member's cluster.
    original: Option<Vec<String>>,
}

impl CopyCheck {
    pub fn tick(&mut self, process: &Process, cx: &Context<'_>, out: &mut Outputs) -> Result<(), Fault> {
        if let Some(urls) = &self.original {
            return Err(Fault::Copy { original: urls.join(",") });
        }

        let members = cx.member.state().members();
        let settings = cx.member.settings();
        let has_moved = members.get(settings.member_id).is_some_and(|own| process.has_moved(&own.peer_urls));
        if process.is_auto && has_moved && !cx.member.is_published() && self.pending.is_complete() {
            for urls in members.iter().map(|member| &member.peer_urls) {
                self.pending.ask_status(urls.clone(), urls, settings.election_ms, cx, out);
            }
        }
        Ok(())
    }

    pub fn on_response(&mut self, token: u64, response: &Response, process: &Process, cx: &Context<'_>) {
        if let Some(urls) = self.pending.take(token)
            && let Some(status) = status::parse::<Status>(response)
            && status.cluster_id == cx.member.settings().cluster_id
            && process.has_other_cluster_token(&status)
        {
            self.original = Some(urls);
        }
    }
}
