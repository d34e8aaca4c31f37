//! Renders `/debug/vars`: the command line, the file descriptor limit, the resident memory and the raft status.

use super::MemberStatus;
use call::{
    HttpResponse,
    http::{json_text, plain},
};
use serde_json::{Map, Value, json};
use telemetry::metrics::Process;
use units::{Index, MemberId, Term};

/// The content of the variable `raft.status`. IDs are shown in hexadecimal.
#[derive(Clone, Debug, Default)]
pub struct RaftStatus {
    pub id: MemberId,
    pub term: Term,
    pub vote: MemberId,
    pub commit: Index,
    pub lead: MemberId,
    /// `StateLeader`, `StateFollower`, `StateCandidate` or `StatePreCandidate`.
    pub state: &'static str,
    pub applied: Index,
    /// Empty unless this member is the leader.
    pub progress: Vec<Progress>,
    /// The member to which leadership is being transferred, or 0 if no transfer is in progress.
    pub lead_transferee: MemberId,
}

/// A member's replication progress, as the leader knows it.
#[derive(Clone, Debug)]
pub struct Progress {
    pub id: MemberId,
    pub matched: Index,
    pub next: Index,
    /// `StateReplicate`, `StateProbe` or `StateSnapshot`.
    pub state: &'static str,
}

pub fn variables(facts: &MemberStatus<'_>) -> HttpResponse {
    let process = Process::read();
    let whole = |figure: Option<f64>| figure.unwrap_or(0.0) as u64;
    let entries = [
        ("cmdline", json_text(&facts.arguments)),
        ("file_descriptor_limit", whole(process.max_fds).to_string()),
        ("memstats", format!("{{\"Sys\":{}}}", whole(process.resident_bytes))),
        ("raft.status", raft_status(&facts.raft)),
    ];

    let lines: Vec<String> = entries.iter().map(|(key, value)| format!("\"{key}\": {value}")).collect();
    plain(200, "application/json; charset=utf-8", format!("{{\n{}\n}}\n", lines.join(",\n")))
}

fn raft_status(raft: &RaftStatus) -> String {
    let hex = |id: MemberId| format!("\"{id:x}\"");
    let progress: Map<String, Value> = raft
        .progress
        .iter()
        .map(|p| {
            let shown = json!({ "match": p.matched, "next": p.next, "state": p.state });
            (format!("{:x}", p.id), shown)
        })
        .collect();

    format!(
        "{{\"id\":{},\"term\":{},\"vote\":{},\"commit\":{},\"lead\":{},\"raftState\":\"{}\",\"applied\":{},\
         \"progress\":{},\"leadtransferee\":{}}}",
        hex(raft.id),
        raft.term,
        hex(raft.vote),
        raft.commit,
        hex(raft.lead),
        raft.state,
        raft.applied,
        Value::Object(progress),
        hex(raft.lead_transferee)
    )
}
