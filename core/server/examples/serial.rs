//! Measures the main loop's CPU time for a put and for a linearizable get, without sockets and system calls:
//! `serial PATH [KEYS PUTS GETS]`.
//!
//! A few hundred calls arrive in each turn: first puts of 256-byte values to random keys, then gets of a tenth of those
//! keys. The log is not written, and the time of commits is not counted. The output is in
//! nanoseconds per operation.

use backend::Committer;
use bytes::{Bytes, BytesMut};
use call::{CallId, Event, Metadata};
use disk::RealDisk;
use nix::time::{ClockId, clock_gettime};
use proto::{
    Message,
    etcdserverpb::{PutRequest, RangeRequest},
};
use server::{
    Config, Server,
    inline::{InlineDriver, single_member_log},
};
use state::State;
use std::{env, error::Error, path::Path, sync::Arc, time::Duration};

const VALUE: [u8; 256] = [b'v'; 256];
/// The number of calls that arrive in one turn.
const CALLS_PER_TURN: usize = 250;
/// The number of calls that arrive in one read from a connection, and so share a buffer.
const CALLS_PER_READ: usize = 10;

/// Uses the same allocator as the `etcd` program, so that the measurements are representative.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// Returns the CPU time that this thread has used, in nanoseconds.
fn cpu_ns() -> Result<u64, Box<dyn Error>> {
    Ok(Duration::from(clock_gettime(ClockId::CLOCK_THREAD_CPUTIME_ID)?).as_nanos() as u64)
}

fn key(n: usize) -> Bytes {
    format!("{n:08}").into()
}

struct Bench {
    server: Server,
    driver: InlineDriver,
    spent_ns: u64,
    answered: usize,
}

impl Bench {
    fn open(path: &Path) -> Result<Bench, Box<dyn Error>> {
        let options = bolt::Options { no_sync: true, ..bolt::Options::default() };
        let committer = Committer::open(Arc::new(RealDisk), path, options)?;
        let state = State::open(committer.reader(), state::Options::default())?;
        let server = Server::new(Config::for_tests(1, 1), single_member_log(), state, 1)?;
        let mut bench = Bench { server, driver: InlineDriver::new(committer, 1), spent_ns: 0, answered: 0 };
        while bench.server.member().consensus().status().leader == 0 {
            bench.turn()?;
        }
        Ok(bench)
    }

    /// Sends `CALLS_PER_TURN` calls to the method at `path`, and runs turns until all are answered. `request` encodes
    /// one request.
    fn serve(&mut self, path: &str, mut request: impl FnMut(&mut BytesMut)) -> Result<(), Box<dyn Error>> {
        let method = api::table().iter().position(|method| method.path == path).ok_or("no such method")?;
        let metadata = Metadata::default();
        let events = &mut self.driver.client_events;
        for connection in 0..CALLS_PER_TURN / CALLS_PER_READ {
            let (mut read, mut ends) = (BytesMut::new(), vec![0]);
            for _ in 0..CALLS_PER_READ {
                request(&mut read);
                ends.push(read.len());
            }
            let read = read.freeze();
            events.extend(ends.windows(2).enumerate().map(|(stream, ends)| Event::Call {
                id: CallId { connection: connection as u64, stream: stream as u32 },
                method,
                metadata: metadata.clone(),
                body: read.slice(ends[0]..ends[1]),
            }));
        }
        let due = self.answered + events.len();
        while self.answered < due {
            self.turn()?;
        }
        Ok(())
    }

    fn turn(&mut self) -> Result<(), Box<dyn Error>> {
        let begun = cpu_ns()?;
        self.server.turn(&mut self.driver)?;
        self.driver.responses.drain(|_, _, _| self.answered += 1);
        self.spent_ns += cpu_ns()? - begun;
        self.driver.now_ms += 1;
        Ok(self.driver.run_jobs().map(drop)?)
    }
}

fn main() -> Result<(), Box<dyn Error>> {
    let args: Vec<String> = env::args().collect();
    let number = |at: usize, default| args.get(at).map_or(Ok(default), |text| text.parse::<usize>());
    let (keys, puts, gets) = (number(2, 100_000)?, number(3, 500_000)?, number(4, 2_000_000)?);
    let mut bench = Bench::open(Path::new(args.get(1).ok_or("serial PATH [KEYS PUTS GETS]")?))?;
    let mut rng = seeded::Rng::new(1);
    let mut any = |below: usize| key(rng.below(below as u64) as usize);
    for (name, path, calls) in
        [("put", "/etcdserverpb.KV/Put", puts), ("get", "/etcdserverpb.KV/Range", gets)]
    {
        bench.spent_ns = 0;
        for _ in 0..calls / CALLS_PER_TURN {
            bench.serve(path, |out| {
                let encoded = match name {
                    "put" => {
                        let value = Bytes::from_static(&VALUE);
                        PutRequest { key: any(keys), value, ..PutRequest::default() }.encode(out)
                    }
                    _ => RangeRequest { key: any(keys / 10), ..RangeRequest::default() }.encode(out),
                };
                encoded.expect("BytesMut grows");
            })?;
        }
        println!("{name} {} ns", bench.spent_ns / calls as u64);
    }
    Ok(())
}
