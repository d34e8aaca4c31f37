//! The things that a member refuses to the clients that hold too many, and the metrics that count those refusals.

use super::Reading;
use messages::top::Held;

pub struct Refusal {
    pub metric: &'static str,
    pub verb: &'static str,
    pub things: &'static str,
    pub held: fn(&Held) -> usize,
    pub remedy: &'static str,
}

const RAISE_BUDGET: &str = "give the member more memory or raise --quorate-client-memory-bytes";

pub const REFUSALS: [Refusal; 5] = [
    Refusal {
        metric: "quorate_client_memory_refused_connections_total",
        verb: "refused",
        things: "connections",
        held: |held| held.connections,
        remedy: "give the member more memory",
    },
    Refusal {
        metric: "quorate_client_memory_refused_streams_total",
        verb: "refused",
        things: "streams",
        held: |held| held.streams,
        remedy: RAISE_BUDGET,
    },
    Refusal {
        metric: "quorate_client_memory_refused_watchers_total",
        verb: "refused",
        things: "watchers",
        held: |held| held.watchers,
        remedy: RAISE_BUDGET,
    },
    Refusal {
        metric: "quorate_client_memory_refused_leases_total",
        verb: "refused",
        things: "leases without keys",
        held: |held| held.leases,
        remedy: "give all members more memory or raise --quorate-client-memory-bytes, with a quota to match",
    },
    Refusal {
        metric: "quorate_client_memory_ended_tokens_total",
        verb: "ended",
        things: "tokens",
        held: |held| held.tokens,
        remedy: RAISE_BUDGET,
    },
];

impl Reading {
    /// True if the member has refused something for which a finding names the client.
    pub fn has_refused_a_client(&self) -> bool {
        self.metric("quorate_compaction_refused_age_seconds").is_some()
            || REFUSALS.iter().any(|refusal| self.metric(refusal.metric) > Some(0.0))
    }
}
