//! Checks that a watcher received every event of the history exactly once and in order.
//!
//! It does not matter how the events were batched into responses, or how often the client reopened its stream. A client
//! may resume after the revision in a response's header, so no header may be ahead of events that are still to come.
//! Responses that create or cancel a watcher are exempt: they carry the store's revision.

use crate::{
    operation::Keys,
    revisions::{Change, Revisions},
    violation::Violation,
};

/// An event, header or progress notification that a watcher received.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Received {
    Event {
        revision: i64,
        change: Change,
    },
    /// The header of a response with events, recorded after those events. Fragments count as one response.
    Header {
        revision: i64,
    },
    /// A progress notification: all events up to this revision have been delivered.
    Progress {
        revision: i64,
    },
}

/// Everything that one watcher received.
#[derive(Clone, Debug)]
pub struct WatchHistory {
    /// Identifies the watcher in a violation.
    pub name: String,
    pub keys: Keys,
    /// The start revision.
    pub start: i64,
    pub received: Vec<Received>,
    /// The watcher must have received all events up to this revision. Use 0 for a watcher that was stopped early.
    pub through: i64,
}

/// # Errors
/// An event is missing, repeated, out of order or different from the history, or a header is ahead of it.
pub fn check(watched: &WatchHistory, revisions: &Revisions) -> Result<(), Violation> {
    let fail = |reason: String| {
        let WatchHistory { name, keys, start, .. } = watched;
        Err(Violation::Watch { watcher: name.clone(), keys: keys.to_string(), start: *start, reason })
    };
    let last = revisions.last();
    let history = (watched.start.max(0)..=last).flat_map(|revision| {
        revisions.changes_to(revision, &watched.keys).map(move |change| (revision, change))
    });
    let mut expected = history.peekable();
    let mut got = 0;
    for received in &watched.received {
        match received {
            Received::Event { revision, change } => match expected.next() {
                Some((due, as_due)) if (due, as_due) == (*revision, change) => got = due,
                due => return fail(misplaced(*revision, change, due, got)),
            },
            Received::Header { revision } | Received::Progress { revision } => {
                if let Some((due, change)) = expected.next_if(|(due, _)| due <= revision) {
                    let kind =
                        if matches!(received, Received::Header { .. }) { "header" } else { "progress" };
                    return fail(format!("{kind} {revision} was reported before revision {due}: {change}"));
                }
            }
        }
    }
    match expected.next_if(|(due, _)| *due <= watched.through) {
        Some((due, change)) => fail(format!("never got revision {due}: {change}")),
        None => Ok(()),
    }
}

fn misplaced(revision: i64, change: &Change, due: Option<(i64, &Change)>, last: i64) -> String {
    let got = format!("got revision {revision} ({change})");
    match due {
        None if revision <= last => format!("{got} again or out of order, after revision {last}"),
        None => format!("{got}, which the history does not have"),
        Some((due, expected)) if revision > due => format!("{got} without revision {due} ({expected})"),
        Some((due, _)) if revision < due => {
            format!("{got} again or out of order, after revision {last}")
        }
        Some((_, expected)) => format!("{got}, where the history says {expected}"),
    }
}
