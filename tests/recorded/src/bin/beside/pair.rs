//! Runs each step on two servers and compares their responses.

use crate::watched::WatchLog;
use recorded::allowance::Allowance;
use recorded::schema::Schema;
use recorded::script::Script;
use recorded::session::{Session, Setup};
use recorded::transport::Failure;
use std::time::{Duration, Instant};

/// The name of a step that this program adds to the script language. The step waits until both servers have sent the
/// same watch responses, and no new event has arrived for [`QUIET`].
pub const QUIESCE: &str = "rest";
/// The first letter of every watch stream's name.
pub const WATCH_STREAM: char = 'w';
/// Watch streams count as quiet after this long without an event. It must exceed two intervals of 100 ms: the one at
/// which Go etcd syncs lagging watchers, and the one between progress notifications.
const QUIET: Duration = Duration::from_millis(150);
/// The storage version that Go etcd reports in its first seconds, and the one that it reports later. The first is
/// replaced by the second before responses are compared.
const STORAGE_VERSIONS: [&str; 2] = ["\"3.5.0\"", "\"3.7.0\""];
const POLL: Duration = Duration::from_millis(2);
/// Flags for both servers. The shortest progress interval makes notifications arrive during a [`QUIESCE`] step.
/// Skipping fsync and using cheap password hashes saves time.
pub const FLAGS: [&str; 4] =
    ["--watch-progress-notify-interval=100ms", "--unsafe-no-fsync", "--log-level=error", "--bcrypt-cost=4"];

/// A mismatch between the two servers.
#[derive(Clone, Debug)]
pub struct Difference {
    pub command: String,
    pub about: String,
    pub reference: String,
    pub ours: String,
}

struct Side<'a> {
    session: Session<'a>,
    watched: WatchLog,
}

impl Side<'_> {
    /// Records the queued watch responses. Returns true if anything other than periodic progress notifications arrived.
    fn take(&mut self, streams: &[String]) -> bool {
        streams.iter().fold(false, |news, name| self.watched.take(name, self.session.arrived(name)) | news)
    }

    async fn step(&mut self, command: &str) -> String {
        self.session.step(command).await.unwrap_or_else(|text| format!("FAILED: {text}\n"))
    }
}

/// Go's server and ours.
pub struct Pair<'a> {
    reference: Side<'a>,
    ours: Side<'a>,
    streams: Vec<String>,
    /// How long to wait until both servers have sent the same watch responses.
    timeout: Duration,
}

impl<'a> Pair<'a> {
    pub async fn start(
        script: &'a Script,
        schema: &'a Schema,
        setups: &'a [Setup<'a>; 2],
        timeout: Duration,
    ) -> Result<Pair<'a>, Failure> {
        let (mut reference, mut ours) = tokio::try_join!(
            Session::start(script, schema, &setups[0]),
            Session::start(script, schema, &setups[1])
        )?;
        reference.allowance = Allowance::ExplicitOrder;
        ours.allowance = Allowance::KeysWithoutLeases;
        let reference = Side { session: reference, watched: WatchLog::of_reference() };
        let ours = Side { session: ours, watched: WatchLog::default() };
        Ok(Pair { reference, ours, streams: Vec::new(), timeout })
    }

    /// Runs one step on both servers. Returns their common response, or the difference.
    pub async fn step(&mut self, command: &str) -> Result<String, Difference> {
        if command == QUIESCE {
            return self.quiesce().await;
        }
        self.reference.watched.created = 0;
        self.ours.watched.created = 0;
        let (reference, ours) = tokio::join!(self.reference.step(command), self.ours.step(command));
        let reference = reference.replace(STORAGE_VERSIONS[0], STORAGE_VERSIONS[1]);
        let (word, rest) = command.split_once(' ').unwrap_or((command, ""));
        let stream = rest.split(' ').next().filter(|name| name.starts_with(WATCH_STREAM));
        match (word, stream) {
            ("open", Some(name)) => self.streams.push(name.to_owned()),
            ("drop", Some(name)) => self.forget(Some(name)),
            ("restart" | "kill", _) => self.forget(None),
            _ => {}
        }
        if reference != ours {
            let about = "response".to_owned();
            return Err(Difference { command: command.to_owned(), about, reference, ours });
        }
        let created =
            usize::from(stream.is_some() && rest.contains("create_request") && reference.is_empty());
        if !self.until(|pair| pair.created_are(created)).await {
            let [reference, ours] = [&self.reference, &self.ours].map(|side| {
                format!("{} responses to watch create requests, not {created}\n", side.watched.created)
            });
            return Err(Difference { command: command.to_owned(), about: "stream".into(), reference, ours });
        }
        Ok(reference)
    }

    fn forget(&mut self, stream: Option<&str>) {
        self.streams.retain(|name| stream.is_some_and(|stream| stream != name));
        self.reference.watched.forget(stream);
        self.ours.watched.forget(stream);
    }

    fn created_are(&self, count: usize) -> bool {
        self.reference.watched.created == count && self.ours.watched.created == count
    }

    /// Records watch responses until `wanted` holds. Returns false on timeout.
    async fn until(&mut self, wanted: impl Fn(&Pair<'_>) -> bool) -> bool {
        let started = Instant::now();
        loop {
            self.take();
            if wanted(self) {
                return true;
            }
            if started.elapsed() > self.timeout {
                return false;
            }
            tokio::time::sleep(POLL).await;
        }
    }

    fn take(&mut self) -> bool {
        self.reference.take(&self.streams) | self.ours.take(&self.streams)
    }

    async fn quiesce(&mut self) -> Result<String, Difference> {
        let started = Instant::now();
        let mut last = Instant::now();
        loop {
            if self.take() {
                last = Instant::now();
            }
            let waited = started.elapsed() > self.timeout;
            if last.elapsed() >= QUIET || waited {
                let difference = self.reference.watched.difference(&self.ours.watched);
                if difference.is_none() || waited {
                    self.reference.watched.mark_synced();
                    self.ours.watched.mark_synced();
                    return difference.map_or(Ok(String::new()), |(about, reference, ours)| {
                        Err(Difference { command: QUIESCE.into(), about, reference, ours })
                    });
                }
            }
            tokio::time::sleep(POLL).await;
        }
    }
}
