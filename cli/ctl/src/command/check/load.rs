//! Generates load: puts random keys over many connections, with a progress bar on standard error.

use bytes::Bytes;
use client::{CallOptions, Client, method};
use proto::etcdserverpb::PutRequest;
use std::io::{self, IsTerminal, Write};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering::Relaxed};
use std::time::Duration;
use tokio::task::JoinSet;
use tokio::time::{Instant, interval, sleep_until};

use super::stats::Stats;
use session::Signals;

/// Timeout for one put, so that a check ends if the cluster becomes unreachable.
const PUT_TIMEOUT: Duration = Duration::from_secs(30);
const BAR_WIDTH: u32 = 50;
const BAR_INTERVAL: Duration = Duration::from_millis(200);

#[derive(Clone, Copy)]
pub struct Load {
    pub puts: u32,
    /// The key length, excluding the prefix.
    pub key_bytes: usize,
    pub value_bytes: usize,
    /// If set, the puts are sent at even intervals over this duration, and the writers stop when it is over. With
    /// `None`, the puts are sent as fast as possible.
    pub spread_over: Option<Duration>,
}

/// The state that all writers share.
struct Run {
    load: Load,
    prefix: String,
    started: Instant,
    next_put: AtomicU32,
    interrupted: AtomicBool,
}

impl Load {
    /// Runs the load with one writer per client, and returns its statistics, or `None` if a signal interrupted it. No
    /// put is in flight on return.
    pub async fn run(self, clients: Vec<Client>, prefix: &str) -> io::Result<Option<Stats>> {
        let mut signals = Signals::catch()?;
        let run = Arc::new(Run {
            load: self,
            prefix: prefix.to_owned(),
            started: Instant::now(),
            next_put: AtomicU32::new(0),
            interrupted: AtomicBool::new(false),
        });
        let mut writers: JoinSet<Stats> =
            clients.into_iter().map(|client| Arc::clone(&run).write(client)).collect();

        let mut stats = Stats::default();
        let mut redraw = interval(BAR_INTERVAL);
        let on_terminal = io::stderr().is_terminal();
        while !writers.is_empty() {
            tokio::select! {
                Some(part) = writers.join_next() => stats.merge(part?),
                () = signals.next() => run.interrupted.store(true, Relaxed),
                _ = redraw.tick(), if on_terminal => run.draw_bar('\r'),
            }
        }

        run.draw_bar('\n');
        stats.elapsed = run.started.elapsed();
        Ok((!run.interrupted.load(Relaxed)).then_some(stats))
    }
}

impl Run {
    async fn write(self: Arc<Self>, client: Client) -> Stats {
        let Load { puts, key_bytes, value_bytes, spread_over } = self.load;
        let mut stats = Stats::default();
        let value = Bytes::from(vec![0; value_bytes]);

        loop {
            let number = self.next_put.fetch_add(1, Relaxed);
            let late = spread_over.is_some_and(|time| self.started.elapsed() >= time);
            if number >= puts || late || self.interrupted.load(Relaxed) {
                return stats;
            }
            if let Some(time) = spread_over {
                sleep_until(self.started + time * (number + 1) / puts).await;
            }

            let mut key = [self.prefix.as_bytes(), &fastrand::u64(..).to_be_bytes()].concat();
            key.resize(self.prefix.len() + key_bytes, 0);
            let request = PutRequest { key: key.into(), value: value.clone(), ..Default::default() };

            let sent = Instant::now();
            let result = client.call(&method::PUT, CallOptions::with_timeout(PUT_TIMEOUT), request).await;
            let unreachable = result == Err(client::Error::DeadlineExceeded);
            stats.record(result.map(|_| sent.elapsed()).map_err(|error| error.to_string()));
            if unreachable {
                return stats;
            }
        }
    }

    fn draw_bar(&self, end: char) {
        let (done, total) = match self.load.spread_over {
            Some(time) => (self.started.elapsed().min(time).as_secs() as u32, time.as_secs() as u32),
            None => (self.next_put.load(Relaxed).min(self.load.puts), self.load.puts),
        };

        let bar = "-".repeat((done * BAR_WIDTH / total) as usize);
        let width = BAR_WIDTH as usize;
        let percent = 100.0 * f64::from(done) / f64::from(total);
        let _ignored = write!(io::stderr(), "{done} / {total} [{bar:_<width$}] {percent:.2}%{end}");
    }
}
