//! The `large` load: the jobs that go through a database, each with its time, its memory and the slowest call meanwhile.
//!
//! Every key is written twice, so half of the database is history. The jobs after the second compaction see the other half.

mod backup;

use crate::driver::{self, Driver, Measurement, Meter, Request, SETTLE, WARM_UP};
use crate::process::{self, Setup};
use crate::report::{Better, Figure, Figures, MIB};
use crate::request::{self, path};
use crate::subject::Subject;
use prost::{Message, bytes::Bytes};
use proto::etcdserverpb as pb;
use seeded::Rng;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::{Duration, Instant};
use std::{fs, io, thread};

/// Two rows fill a page, so a key with its history takes [`KEY_FILE_BYTES`].
static VALUE: [u8; 1900] = [b'v'; 1900];
const KEY_FILE_BYTES: u64 = 4096;
/// The first compaction removes a version of one key in this many: 1 % of the rows, each from another page.
const STRIDE: u64 = 50;
/// Calls per second beside a job. Half are gets of any key, and half are puts of the first [`BUSY_KEYS`].
const RATE: u32 = 400;
const BUSY_KEYS: u64 = 1000;
/// The keys of a long list, and of each of [`SHORT_LISTS`] lists at once.
const LISTED_KEYS: [i64; 2] = [50_000, 10_000];
const SHORT_LISTS: usize = 20;
const JOB_TIMEOUT: Duration = Duration::from_secs(1800);
const SAMPLE_INTERVAL: Duration = Duration::from_millis(20);

const COSTS: [&str; 6] = [
    "s",
    "anonymous MiB added",
    "MiB read by system calls",
    "slowest call ms",
    "failed calls",
    "turns above 5 ms",
];

type Job<'a> = &'a (dyn Fn() -> io::Result<()> + Sync);

/// `length` is the time for which the calls run alone.
pub fn run(setup: &Setup, mut server: Subject, gigabytes: u32, length: Duration) -> io::Result<Figures> {
    let bytes = u64::from(gigabytes) * 1_000_000_000;
    let keys = bytes / KEY_FILE_BYTES;
    let needed = bytes * 8 / 5 * u64::from(setup.members);
    if process::free_bytes(setup)? < needed {
        return Err(io::Error::other(format!(
            "needs {:.1} GB of disk: choose a smaller size, or another --dir",
            needed as f64 / 1e9
        )));
    }
    let quorate = backup::program()?;
    let mut figures = fill_and_restart(&mut server, keys)?;
    let call = |path, revision: Option<u64>| {
        driver::complete(&mut connect(&server, 1)?, 1, 1, &mut |body| {
            revision.into_iter().for_each(|revision| request::compact(revision, body));
            Request { path, response_bytes_min: 0 }
        })
    };
    let wait = || {
        thread::sleep(length);
        Ok(())
    };
    let list = |clients: usize, limit| {
        let all = pb::RangeRequest {
            key: key(0),
            range_end: Bytes::from_static(b"\0"),
            limit,
            ..Default::default()
        };
        driver::complete(&mut connect(&server, clients)?, clients, clients as u64, &mut |body| {
            body.extend(all.encode_to_vec());
            Request { path: path::RANGE, response_bytes_min: limit as usize * VALUE.len() }
        })
    };
    let jobs: [(&str, Job); 10] = [
        ("no job", &wait),
        ("a long list", &|| list(1, LISTED_KEYS[0])),
        ("20 lists", &|| list(SHORT_LISTS, LISTED_KEYS[1])),
        ("snapshot", &|| call(path::SNAPSHOT, None)),
        ("compaction of 1 %", &|| call(path::COMPACT, Some(1 + keys + keys.div_ceil(STRIDE)))),
        ("hash, all keys changed", &|| call(path::HASH_KV, None)),
        ("compaction of 49 %", &|| call(path::COMPACT, Some(1 + 2 * keys))),
        ("defragmentation", &|| call(path::DEFRAGMENT, None)),
        ("backup's base", &|| backup::store_base(&quorate, setup, &server, JOB_TIMEOUT)),
        // By now the calls have filled the new file's cache, whose growth would count as the hash's.
        ("hash, few keys changed", &|| call(path::HASH_KV, None)),
    ];
    for (name, job) in jobs {
        // The report shows how far a server gets.
        let values = measure(&server, keys, job)
            .inspect_err(|error| eprintln!("  FAILED: {error}"))
            .unwrap_or([f64::NAN; COSTS.len()]);
        eprintln!("  {name}: {values:.1?}");
        let figure = |(cost, value)| Figure::new(format!("{name}: {cost}"), value, Better::Lower);
        figures.extend(COSTS.into_iter().zip(values).map(figure));
    }
    Ok(figures)
}

fn fill_and_restart(server: &mut Subject, keys: u64) -> io::Result<Figures> {
    let rounds: [fn(&u64) -> bool; 3] =
        [|_| true, |number| number % STRIDE == 0, |number| number % STRIDE != 0];
    let start = Instant::now();
    for is_written in rounds {
        let mut numbers = (0..keys).filter(is_written);
        driver::complete(&mut connect(server, 10)?, 1000, numbers.clone().count() as u64, &mut |body| {
            put(numbers.next().expect("one call for each key"), body)
        })?;
    }
    let filling = start.elapsed();
    thread::sleep(SETTLE);
    server.cluster.stop_all()?;
    let start = Instant::now();
    server.start_again()?;
    let restart = start.elapsed();
    let file = fs::metadata(server.leader().data.join("member/snap/db"))?;
    eprintln!("  filled in {filling:.0?}, and restarted as process {} in {restart:.1?}", server.pid()?);
    let figures = [
        ("database GB", file.len() as f64 / 1e9),
        ("filling, s", filling.as_secs_f64()),
        ("restart, s", restart.as_secs_f64()),
        ("restart: anonymous MiB", server.usage()?.0.resident_anonymous as f64 / MIB),
    ];
    Ok(figures.map(|(name, value)| Figure::new(name, value, Better::Lower)).to_vec())
}

fn connect(server: &Subject, connections: usize) -> io::Result<Driver> {
    let mut driver = Driver::connect(&server.target(), connections)?;
    driver.stall_timeout = JOB_TIMEOUT;
    Ok(driver)
}

/// A key has 60 bytes. Successive numbers fall into different namespaces.
fn key(number: u64) -> Bytes {
    format!("/registry/pods/namespace-{:04}/deployment-7c9d5b6f8-{number:09}", number % 5000).into()
}

fn put(number: u64, body: &mut Vec<u8>) -> Request {
    let request =
        pb::PutRequest { key: key(number), value: Bytes::from_static(&VALUE), ..Default::default() };
    request.encode(body).expect("a Vec takes everything");
    Request { path: path::PUT, response_bytes_min: 1 }
}

/// Returns the values of [`COSTS`].
fn measure(server: &Subject, keys: u64, job: Job) -> io::Result<[f64; COSTS.len()]> {
    let pid = server.pid()?;
    let stop = AtomicBool::new(false);
    let before = kit::usage::resident_anonymous(pid)?;
    let read = kit::usage::bytes_read(pid)?;
    let long_turns = server.long_turns()?;
    thread::scope(|scope| {
        let calls = scope.spawn(|| make_calls(server, keys, &stop));
        thread::sleep(2 * WARM_UP);
        let start = Instant::now();
        let worker = scope.spawn(job);
        let mut peak = before;
        while !worker.is_finished() {
            peak = peak.max(kit::usage::resident_anonymous(pid).unwrap_or_default());
            thread::sleep(SAMPLE_INTERVAL);
        }
        let took = start.elapsed();
        // The calls that the job has held back end now.
        thread::sleep(SETTLE);
        stop.store(true, Relaxed);
        worker.join().map_err(|_| io::Error::other("the job panicked"))??;
        let calls = calls.join().map_err(|_| io::Error::other("the calls panicked"))??;
        let [added, read] =
            [peak - before, kit::usage::bytes_read(pid)? - read].map(|bytes| bytes as f64 / MIB);
        let slowest_ms = calls.latency.quantile_us(1.0) / 1e3;
        let long_turns = (server.long_turns()? - long_turns) as f64;
        Ok([took.as_secs_f64(), added, read, slowest_ms, calls.failures as f64, long_turns])
    })
}

fn make_calls(server: &Subject, keys: u64, stop: &AtomicBool) -> io::Result<Measurement> {
    let mut numbers = Rng::default();
    driver::open_loop(&mut connect(server, 2)?, 1000, RATE, Meter::until(server, stop), &mut |body| {
        if numbers.below(2) == 0 {
            return put(numbers.below(BUSY_KEYS), body);
        }
        body.extend(pb::RangeRequest { key: key(numbers.below(keys)), ..Default::default() }.encode_to_vec());
        Request { path: path::RANGE, response_bytes_min: VALUE.len() }
    })
}
