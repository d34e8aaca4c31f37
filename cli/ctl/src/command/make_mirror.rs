//! `make-mirror`: copies keys to another cluster, then follows their changes. It skips the rules of limits and moves,
//! because each cluster has its own.

use std::cell::Cell;
use std::time::Duration;

use client::watch::{Notification, Watcher};
use client::{CallOptions, Client, Error, method, prefix_range_end};
use messages::is_rule;
use proto::etcdserverpb as pb;
use proto::etcdserverpb::request_op::Request;
use proto::mvccpb::event::EventType;
use tokio::sync::mpsc;

use super::text;
use crate::cli::Invocation;
use cobra::exit::{self, Failure, Outcome, bad_args, write_line};
use cobra::flag::Flags;
use session::Session;

/// Keys per range request during the initial copy.
const PAGE_KEYS: i64 = 1000;
/// The most pages that wait in memory for the destination, as in `SyncBase` of Go's `mirror`. Puts are far slower than reads,
/// and a compaction of the source would otherwise end a long copy.
const PAGES_AHEAD_MAX: usize = 1024;
/// How often the number of copied changes is printed.
const REPORT_INTERVAL: Duration = Duration::from_secs(30);

type Page = Result<pb::RangeResponse, Error>;

pub async fn run(run: &mut Invocation) -> Outcome {
    let [destination] = run.args.as_slice() else {
        return Err(bad_args("make-mirror takes one destination argument"));
    };
    let destination = session::without_logins(&text(destination));

    let session = Session::open(run)?;
    let config = session.destination(&run.flags, vec![destination])?;
    let to = Client::connect(config).await.map_err(exit::with(exit::BAD_CONNECTION))?;
    let from = session.client().await?;

    let mirror = Mirror::new(from, to, &run.flags)?;
    let error = tokio::select! {
        error = mirror.copy() => error,
        outcome = report(&mirror.copied) => return outcome,
    };
    Err(Failure::new(exit::ERROR, error))
}

/// Prints the number of copied changes every `REPORT_INTERVAL`.
async fn report(copied: &Cell<u64>) -> Outcome {
    loop {
        tokio::time::sleep(REPORT_INTERVAL).await;
        write_line(&copied.get().to_string())?;
    }
}

/// Sends the pages of a range, up to the last one or the first error.
async fn read_pages(from: Client, mut request: pb::RangeRequest, pages: mpsc::Sender<Page>) {
    while let Ok(slot) = pages.reserve().await {
        let page = from.call(&method::RANGE, CallOptions::default(), request.clone()).await;
        // The next page begins at the smallest key after the last one.
        let next = match &page {
            Ok(page) if page.more => page.kvs.last().map(|last| [last.key.as_ref(), b"\0"].concat()),
            _ => None,
        };
        slot.send(page);

        let Some(next) = next else { return };
        request.key = next.into();
    }
}

struct Mirror {
    from: Client,
    to: Client,
    prefix: Vec<u8>,
    /// The destination prefix. It replaces the first occurrence of `prefix` in each copied key.
    replacement: Vec<u8>,
    /// Changes after this revision are mirrored. With 0, all existing keys are copied first.
    start: i64,
    max_operations: usize,
    /// The number of keys and changes copied so far.
    copied: Cell<u64>,
}

impl Mirror {
    fn new(from: Client, to: Client, flags: &Flags) -> Result<Mirror, Failure> {
        let prefix = flags.string("prefix");
        let replacement = flags.string("dest-prefix");
        let drops_prefix = flags.bool("no-dest-prefix");
        if drops_prefix && !replacement.is_empty() {
            return Err(bad_args(
                "`--dest-prefix` and `--no-dest-prefix` cannot be set at the same time, choose one",
            ));
        }

        // Revision 1 has no changes, so `--rev 1` is treated like no `--rev`.
        let start = (flags.int("rev") - 1).max(0);
        let keeps_prefix = !drops_prefix && replacement.is_empty();
        Ok(Mirror {
            from,
            to,
            prefix: prefix.as_bytes().to_vec(),
            replacement: if keeps_prefix { prefix } else { replacement }.as_bytes().to_vec(),
            start,
            max_operations: usize::try_from(flags.uint("max-txn-ops")).unwrap_or(usize::MAX),
            copied: Cell::new(0),
        })
    }

    /// Mirrors until an error occurs, and returns its message.
    async fn copy(&self) -> String {
        match self.try_copy().await {
            // If the watch ends without an error, Go's etcdctl prints its nil error value.
            Ok(()) => "<nil>".to_owned(),
            Err(error) => error.to_string(),
        }
    }

    async fn try_copy(&self) -> Result<(), Error> {
        let seen = if self.start == 0 { self.copy_keys().await? } else { self.start };

        let (key, end) = self.range();
        let request = pb::WatchCreateRequest {
            key: key.into(),
            range_end: end.into(),
            start_revision: seen + 1,
            ..pb::WatchCreateRequest::default()
        };
        let mut watcher = Watcher::without_leader(&self.from);
        watcher.create(request);

        let mut notifications = watcher.read_ahead();
        while let Some(notification) = notifications.recv().await {
            let is_lost = notification.close_error.is_some() && !notification.is_refused;
            if (notification.compact_revision != 0 || is_lost)
                && let Some(error) = notification.error()
            {
                return Err(error);
            }
            self.apply(notification).await?;
        }
        Ok(())
    }

    /// Copies all keys at the current revision, and returns that revision.
    async fn copy_keys(&self) -> Result<i64, Error> {
        let (key, end) = self.range();
        // This read only fetches the current revision. Its key is within the mirrored range, because the user may lack
        // permission for other keys.
        let probe = pb::RangeRequest { key: key.clone().into(), ..pb::RangeRequest::default() };
        let response = self.from.call(&method::RANGE, CallOptions::default(), probe).await?;
        let revision = response.header.unwrap_or_default().revision;

        let first = pb::RangeRequest {
            key: key.into(),
            range_end: end.into(),
            limit: PAGE_KEYS,
            revision,
            ..pb::RangeRequest::default()
        };
        let (sender, pages) = mpsc::channel(PAGES_AHEAD_MAX);
        tokio::spawn(read_pages(self.from.clone(), first, sender));
        self.put_pages(pages).await?;
        Ok(revision)
    }

    async fn put_pages(&self, mut pages: mpsc::Receiver<Page>) -> Result<(), Error> {
        while let Some(page) = pages.recv().await {
            for kv in page?.kvs.into_iter().filter(|kv| !self.is_rule(&kv.key)) {
                let request = pb::PutRequest {
                    key: self.renamed(&kv.key).into(),
                    value: kv.value,
                    ..pb::PutRequest::default()
                };
                self.to.call(&method::PUT, CallOptions::default(), request).await?;
                self.copied.set(self.copied.get() + 1);
            }
        }
        Ok(())
    }

    /// Applies the changes of each revision in one transaction, or in several if they exceed `--max-txn-ops`.
    async fn apply(&self, notification: Notification) -> Result<(), Error> {
        let mut operations = Vec::new();
        let mut revision = 0;
        for event in notification.events {
            let kv = event.kv.unwrap_or_default();
            if self.is_rule(&kv.key) {
                continue;
            }
            let starts_revision = revision != 0 && kv.mod_revision > revision;
            if starts_revision || operations.len() == self.max_operations {
                self.commit(std::mem::take(&mut operations)).await?;
            }

            revision = kv.mod_revision;
            let key = self.renamed(&kv.key).into();
            operations.push(if event.r#type == EventType::Delete as i32 {
                Request::RequestDeleteRange(pb::DeleteRangeRequest {
                    key,
                    ..pb::DeleteRangeRequest::default()
                })
            } else {
                Request::RequestPut(pb::PutRequest { key, value: kv.value, ..pb::PutRequest::default() })
            });
            self.copied.set(self.copied.get() + 1);
        }

        if operations.is_empty() { Ok(()) } else { self.commit(operations).await }
    }

    async fn commit(&self, operations: Vec<Request>) -> Result<(), Error> {
        let success =
            operations.into_iter().map(|request| pb::RequestOp { request: Some(request) }).collect();
        let request = pb::TxnRequest { success, ..pb::TxnRequest::default() };
        self.to.call(&method::TXN, CallOptions::default(), request).await.map(drop)
    }

    /// True if `key` is a rule of a limit or a move in the source, or would be one in the destination.
    fn is_rule(&self, key: &[u8]) -> bool {
        is_rule(key) || is_rule(&self.renamed(key))
    }

    fn range(&self) -> (Vec<u8>, Vec<u8>) {
        if self.prefix.is_empty() {
            return (vec![0], vec![0]);
        }
        (self.prefix.clone(), prefix_range_end(&self.prefix))
    }

    fn renamed(&self, key: &[u8]) -> Vec<u8> {
        let at = match self.prefix.len() {
            0 => Some(0),
            length => key.windows(length).position(|window| window == self.prefix),
        };
        match at {
            Some(at) => [&key[..at], &self.replacement, &key[at + self.prefix.len()..]].concat(),
            None => key.to_vec(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cli::table::ROOT;
    use client::Config;
    use cobra::parse::parse;

    async fn mirror(line: &str) -> Result<Mirror, Failure> {
        let row = ROOT.children.iter().find(|child| child.name() == "make-mirror").unwrap();
        let mut flags = Flags::new(row.flags);
        let words: Vec<Vec<u8>> = line.split_whitespace().map(|word| word.as_bytes().to_vec()).collect();
        parse(&mut flags, &words).unwrap();
        let config = Config { endpoints: vec!["127.0.0.1:1".to_owned()], ..Config::default() };
        let client = Client::connect(config).await.unwrap();
        Mirror::new(client.clone(), client, &flags)
    }

    async fn check(line: &str, key: &str, expected: &str) {
        let renamed =
            mirror(line).await.unwrap_or_else(|failure| panic!("{failure:?}")).renamed(key.as_bytes());
        assert_eq!(String::from_utf8(renamed).unwrap(), expected, "{line}");
    }

    #[tokio::test]
    async fn keys_are_renamed() {
        check("", "a/b", "a/b").await;
        check("--prefix a/", "a/a/b", "a/a/b").await;
        check("--prefix a/ --dest-prefix c/", "a/a/b", "c/a/b").await;
        check("--prefix a/ --no-dest-prefix", "a/b", "b").await;
        // Go's etcdctl drops the prefix here, and so overwrites other keys.
        check("--prefix a/ --rev 5", "a/b", "a/b").await;
        check("--dest-prefix c/", "b", "c/b").await;
    }

    #[tokio::test]
    async fn two_destinations_are_refused() {
        let refused = mirror("--dest-prefix c/ --no-dest-prefix").await.map(|_| ()).unwrap_err();
        assert_eq!(refused.code, exit::BAD_ARGS);
    }
}
