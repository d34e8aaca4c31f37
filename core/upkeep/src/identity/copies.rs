//! Stops a member under `auto` that has both a new address and another cluster token than its cluster, as after volumes were
//! restored into another namespace. It is no clone, which would give up its data, and it has not merely moved.
//!
//! The original's transport refuses such a caller, so the answer need not come before raft's first message.

use crate::{
    Context, Outputs, Response,
    status::{self, Process},
};
use member::Fault;
use messages::process::{PATH, Status};
use std::collections::BTreeMap;

#[derive(Debug, Default)]
pub struct CopyCheck {
    /// The registered peer URLs by the token of their request.
    pending: BTreeMap<u64, Vec<String>>,
    /// The URLs at which the cluster runs with another cluster token.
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
        if process.is_auto && has_moved && !cx.member.is_published() && self.pending.is_empty() {
            for urls in members.iter().map(|member| member.peer_urls.clone()) {
                let token = status::get(&urls, PATH, settings.election_ms, cx, out);
                self.pending.insert(token, urls);
            }
        }
        Ok(())
    }

    pub fn on_response(&mut self, token: u64, response: &Response, process: &Process, cx: &Context<'_>) {
        if let Some(urls) = self.pending.remove(&token)
            && let Some(status) = status::parse::<Status>(response)
            && status.cluster_id == cx.member.settings().cluster_id
            && process.has_other_cluster_token(&status)
        {
            self.original = Some(urls);
        }
    }
}
