//! Records one server's watch responses in a form that does not depend on timing.
//!
//! Responses are ordered only per watcher, so each watcher has its own log. A watcher counts as synced after a `rest`
//! step, which waits until the streams are quiet. A synced watcher gets one response per revision, which is compared in
//! full. A newer watcher may be reading past events in batches that depend on timing, so only its events are compared.
//! Only the last periodic progress notification is compared.

use prost::Message;
use proto::{etcdserverpb as pb, mvccpb};
use recorded::transport::Item;
use sha2::{Digest, Sha256};
use std::collections::{BTreeMap, BTreeSet};

/// The watch ID in responses that belong to no watcher: requested progress notifications and rejected create requests.
const STREAM: i64 = -1;
/// The number of lines shown for a difference.
const LINES_SHOWN: usize = 5;
/// Lines above this length are abbreviated.
const LINE_MAX: usize = 2000;
/// After a response of this size, Quorate may serve the watcher from history (`docs/differences.md`). From then until the next
/// `rest` step, only the watcher's events are compared.
const LAGGING_BYTES_MIN: usize = 512 << 10;

#[derive(Debug, Default)]
struct Watcher {
    /// The responses since the last `rest` step, as text.
    lines: Vec<String>,
    /// Revision of the last periodic notification.
    progress: Option<i64>,
    /// The revision up to which a progress notification has declared all events delivered.
    complete: Option<i64>,
    synced: bool,
    /// The revision of the response to the create request.
    created_at: i64,
}

/// Watchers by stream and ID.
#[derive(Debug, Default)]
pub struct WatchLog {
    watchers: BTreeMap<(String, i64), Watcher>,
    /// The number of responses to create requests in the current step.
    pub created: usize,
    is_reference: bool,
}

impl WatchLog {
    /// Makes the log of Go etcd.
    pub fn of_reference() -> WatchLog {
        WatchLog { is_reference: true, ..WatchLog::default() }
    }

    /// Records a stream's responses. Returns true if they include anything other than periodic progress notifications.
    pub fn take(&mut self, stream: &str, items: Vec<Item>) -> bool {
        let mut news = false;
        for item in items {
            news |= match item {
                Ok(body) => match pb::WatchResponse::decode(body) {
                    Ok(response) => self.record_response(stream, response),
                    Err(e) => self.line(stream, STREAM, format!("no watch response: {e}")),
                },
                Err(status) => {
                    self.line(stream, STREAM, format!("ended: {:?} {}", status.code(), status.message()))
                }
            };
        }
        news
    }

    fn watcher(&mut self, stream: &str, id: i64) -> &mut Watcher {
        self.watchers.entry((stream.to_owned(), id)).or_default()
    }

    fn line(&mut self, stream: &str, id: i64, line: String) -> bool {
        self.watcher(stream, id).lines.push(line);
        true
    }

    fn record_response(&mut self, stream: &str, response: pb::WatchResponse) -> bool {
        let id = response.watch_id;
        let header = response.header.unwrap_or_default();
        let revision = header.revision;
        if response.events.is_empty() && !response.created && !response.canceled {
            return self.progress(stream, id, revision);
        }
        let watcher = self.watcher(stream, id);
        if response.created || response.canceled {
            watcher.progress = None;
            watcher.complete = None;
            watcher.synced = false;
            watcher.created_at = revision;
        }
        watcher.synced &= response.encoded_len() < LAGGING_BYTES_MIN;
        let early = |event: &mvccpb::Event| event.kv.as_ref().map(|kv| kv.mod_revision) <= watcher.complete;
        if response.events.iter().any(early) {
            watcher.lines.push(format!("too late: all up to {:?} had come", watcher.complete));
        }
        let whole = header.cluster_id != 0 && header.member_id != 0 && header.raft_term != 0;
        let rest = pb::WatchResponse { header: None, ..response };
        if rest.events.is_empty() || watcher.synced {
            watcher.lines.push(short(format!("revision {revision}, whole header: {whole}, {rest:?}")));
        } else {
            watcher.lines.extend(rest.events.iter().map(|event| short(format!("{event:?}"))));
        }
        self.created += usize::from(rest.created);
        true
    }

    fn progress(&mut self, stream: &str, id: i64, revision: i64) -> bool {
        if id != STREAM {
            // Go etcd holds a notification that a cancellation has overtaken, and sends it to the next watcher with that ID.
            if self.is_reference && revision < self.watcher(stream, id).created_at {
                return false;
            }

            let watcher = self.watcher(stream, id);
            watcher.progress = Some(revision);
            watcher.complete = Some(revision);
            return false;
        }
        for ((name, _), watcher) in &mut self.watchers {
            if name == stream {
                watcher.complete = Some(revision);
            }
        }
        self.line(stream, id, format!("progress at revision {revision}"))
    }

    /// Finds the first watcher whose responses differ. Returns its name and the differing lines of `self` and `other`.
    pub fn difference(&self, other: &WatchLog) -> Option<(String, String, String)> {
        let none = Watcher::default();
        let names: BTreeSet<_> = self.watchers.keys().chain(other.watchers.keys()).collect();
        names.into_iter().find_map(|name| {
            let here = self.watchers.get(name).unwrap_or(&none);
            let there = other.watchers.get(name).unwrap_or(&none);
            let from = here.lines.iter().zip(&there.lines).take_while(|(a, b)| a == b).count();
            let show = |watcher: &Watcher| {
                let lines: String =
                    watcher.lines[from..].iter().take(LINES_SHOWN).map(|line| format!("{line}\n")).collect();
                format!("{lines}last progress: {:?}\n", watcher.progress)
            };
            let here = show(here);
            let there = show(there);
            (here != there).then(|| {
                (format!("stream {}, watcher {}, from response {from} on", name.0, name.1), here, there)
            })
        })
    }

    /// Clears the compared responses after a `rest` step. All existing watchers now count as synced.
    pub fn mark_synced(&mut self) {
        for watcher in self.watchers.values_mut() {
            watcher.lines.clear();
            watcher.synced = true;
        }
    }

    /// Forgets the watchers of a closed stream, or of all streams for `None`.
    pub fn forget(&mut self, stream: Option<&str>) {
        self.watchers.retain(|(name, _), _| stream.is_some_and(|stream| stream != name));
    }
}

/// Abbreviates a long line to its beginning, length and digest.
fn short(line: String) -> String {
    if line.len() <= LINE_MAX {
        return line;
    }
    let digest = Sha256::digest(&line);
    let begin = line.chars().take(LINE_MAX).collect::<String>();
    format!("{begin}… {} bytes, SHA-256 {:02x}{:02x}{:02x}", line.len(), digest[0], digest[1], digest[2])
}

#[cfg(test)]
mod tests {
    use super::*;

    fn response(revision: i64, change: impl FnOnce(&mut pb::WatchResponse)) -> Item {
        let header = Some(pb::ResponseHeader { revision, ..Default::default() });
        let mut response = pb::WatchResponse { header, ..Default::default() };
        change(&mut response);
        Ok(response.encode_to_vec().into())
    }

    fn created() -> Item {
        response(5, |response| response.created = true)
    }

    /// Builds one response with an event for each revision in `at`.
    fn events(revision: i64, at: &[i64]) -> Item {
        let event = |mod_revision: &i64| mvccpb::Event {
            kv: Some(mvccpb::KeyValue { mod_revision: *mod_revision, ..Default::default() }),
            ..Default::default()
        };
        response(revision, |response| response.events = at.iter().map(event).collect())
    }

    /// Whether two servers agree, given their responses before and after a `rest` step.
    fn same(before: [Vec<Item>; 2], after: [Vec<Item>; 2]) -> bool {
        let mut servers = [WatchLog::of_reference(), WatchLog::default()];
        for (server, items) in servers.iter_mut().zip(before) {
            server.take("w", items);
        }
        if servers[0].difference(&servers[1]).is_some() {
            return false;
        }
        for (server, items) in servers.iter_mut().zip(after) {
            server.mark_synced();
            server.take("w", items);
        }
        servers[0].difference(&servers[1]).is_none()
    }

    #[test]
    fn batching_is_compared_only_for_synced_watchers() {
        let whole = || vec![events(4, &[3, 4])];
        let parts = || vec![events(3, &[3]), events(4, &[4])];
        let created = || vec![created()];
        assert!(same([[created(), whole()].concat(), [created(), parts()].concat()], [vec![], vec![]]));
        assert!(!same([created(), created()], [whole(), parts()]));
        assert!(!same([whole(), vec![events(4, &[3])]], [vec![], vec![]]));
    }

    #[test]
    fn only_go_may_send_the_notification_of_an_earlier_watcher() {
        let stale = || vec![created(), response(4, |_| {})];
        assert!(same([stale(), vec![created()]], [vec![], vec![]]));
        assert!(!same([vec![created()], stale()], [vec![], vec![]]));
    }

    #[test]
    fn an_event_after_its_progress_notification_is_a_difference() {
        let progress = || response(7, |_| {});
        let early = || vec![events(7, &[7]), progress()];
        let late = || vec![progress(), events(7, &[7])];
        assert!(same([early(), early()], [vec![], vec![]]));
        assert!(!same([early(), late()], [vec![], vec![]]));
    }
}
