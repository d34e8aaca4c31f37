//! Cancels the watches that clients resume from before an `etcdutl snapshot restore` or a `--force-new-cluster`.
//!
//! Both can turn the revision back, and both count as a restore here. The revision cannot be raised instead: each host runs
//! `etcdutl` by itself, perhaps Go's, and the tools that force a cluster expect Go's revision. A client that resumes a watch
//! beyond the new revision would silently miss all writes up to there. So for a while, a watch that starts at a future
//! revision is cancelled as compacted, and its client reads its keys again.
//!
//! A watch may also seem to start in the future because this member lags behind the one that the client used before. So a
//! watch is cancelled only after a linearizable read that began after the watch was created. A member that joins the
//! restored cluster cannot tell from its data that there was a restore, so each member asks its peers when it starts.

use crate::{Context, Outputs, Response, members, poll::Poll, status};
use data_dir::DataDir;
use member::{InternalRequester, restart::Opened};
use messages::{log::EntryId, process};
use std::io;
use units::{Index, Time};

/// For this long after its first start on data from a snapshot restore, a member cancels watches that start at a future
/// revision. Clients of the old cluster reconnect within that time. Afterwards a watch may again wait for a future
/// revision.
const CHECKED_MS: u64 = 10 * 60_000;
const TOKEN: u64 = InternalRequester::StaleWatches.token();

/// Returns for how many more milliseconds this member must cancel watches that start at a future revision, which it does
/// for ten minutes ([`CHECKED_MS`]) after its first start on data from a snapshot restore. If this is that first start,
/// records its time in a file.
pub fn time_left_ms(dir: &DataDir, opened: &Opened, unix_ms: u64) -> io::Result<u64> {
    let is_forced = opened.forced.is_some();
    if !is_forced && let Some(first_unix_ms) = dir.restored_at()? {
        return Ok(CHECKED_MS.saturating_sub(unix_ms.abs_diff(first_unix_ms)));
    }

    // This is the first start after a restore if the log has a snapshot, but is still in the term that a restore writes.
    // The first election would have raised the term.
    let is_first_start =
        opened.log.index > Index::ZERO && opened.log.hard_state.raft_term() == EntryId::FIRST.term;
    if !is_first_start && !is_forced {
        return Ok(0);
    }
    dir.write_restored_at(unix_ms)?;
    Ok(CHECKED_MS)
}

#[derive(Debug)]
pub(crate) struct StaleWatches {
    until: Time,
    /// The counter [`mvcc::watch::Hub::future_mark`] rises with each watch that starts at a future revision. `checked` is
    /// its value when the last successful linearizable read began, so the watches up to there have been cancelled or
    /// found valid. `reading` is its value when the read in flight began.
    checked: usize,
    reading: Option<usize>,
    /// The requests that ask the peers whether the cluster was recently restored; `None` until they are sent.
    requests: Option<Poll<()>>,
}

impl StaleWatches {
    pub fn new(until: Time) -> StaleWatches {
        StaleWatches { until, checked: 0, reading: None, requests: None }
    }

    /// For how much longer this member cancels watches that start at a future revision, as it does after a snapshot
    /// restore. `None` if it does not.
    pub fn left_ms(&self, now: Time) -> Option<u64> {
        (now < self.until).then(|| self.until - now)
    }

    pub fn tick(&mut self, cx: &Context<'_>, out: &mut Outputs) {
        if self.requests.is_none() && cx.member.is_published() {
            let requests = self.requests.insert(Poll::default());
            for peer in members::peers(cx.member) {
                requests.ask_status((), &peer.peer_urls, cx.member.settings().request_timeout_ms, cx, out);
            }
        }
    }

    pub fn on_response(&mut self, token: u64, response: &Response, cx: &Context<'_>) {
        if self.requests.as_mut().is_some_and(|requests| requests.take(token).is_some())
            && let Some(process::Status { cluster_id, checks_watches_ms: Some(left_ms), .. }) =
                status::parse(response)
            && cluster_id == cx.member.settings().cluster_id
        {
            self.until = self.until.max(cx.now + left_ms.min(CHECKED_MS));
        }
    }

    /// Cancels the watches that start at a future revision, once a linearizable read has shown that this member is not
    /// merely lagging. Call this in every iteration of the server loop, after entries were applied.
    #[inline]
    pub fn advance(&mut self, cx: &mut Context<'_>) {
        if let Some(mark) = self.reading {
            self.take_read(mark, cx);
        }

        if cx.now < self.until && self.reading.is_none() && cx.member.hub().future_mark() > self.checked {
            self.reading = Some(cx.member.hub().future_mark());
            cx.member.read(TOKEN);
        }
    }

    fn take_read(&mut self, mark: usize, cx: &mut Context<'_>) {
        match cx.jobs.take_read(TOKEN) {
            None => return,
            Some(false) => {}
            Some(true) => {
                let revision = cx.member.state().revision();
                cx.member.hub_mut().cancel_future(mark, revision);
                self.checked = mark;
            }
        }
        self.reading = None;
    }
}
