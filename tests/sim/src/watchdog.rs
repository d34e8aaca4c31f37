//! Ends the process if a seed hangs within one step, where the bound on steps cannot stop it.
//!
//! It does not count the time for which the seed waits for a core, so a busy machine fails no seed.

use std::{
    fs::File,
    io::{self, Write},
    os::unix::fs::FileExt,
    process,
    sync::mpsc::{self, RecvTimeoutError},
    thread,
    time::Duration,
};

/// The most time that a seed may compute or sleep. Even without optimization, a seed needs less than a minute.
const TIME_MAX: Duration = Duration::from_secs(300);
const SAMPLE_INTERVAL: Duration = Duration::from_secs(1);
/// The unit of the times in `/proc`.
const TICK: Duration = Duration::from_millis(10);

/// Runs `work`. If it hangs, prints `failure` and ends the process.
pub fn watch<T>(failure: &str, work: impl FnOnce() -> T) -> T {
    let end = || {
        // A test's captured output would be lost.
        _ = writeln!(io::stderr(), "{failure}");
        process::exit(1)
    };
    within(TIME_MAX, work, end)
}

/// Runs `work`, and calls `on_excess` from another thread if it computes or sleeps for longer than `time_max`.
pub fn within<T>(time_max: Duration, work: impl FnOnce() -> T, on_excess: impl FnOnce() + Send) -> T {
    let stat = File::open("/proc/thread-self/stat").expect("Linux describes each thread");
    let before = Sample::of(&stat).computed;
    let (running, end) = mpsc::channel::<()>();
    let watch = move || {
        let mut slept = Duration::ZERO;
        while end.recv_timeout(SAMPLE_INTERVAL) == Err(RecvTimeoutError::Timeout) {
            let Sample { computed, is_asleep } = Sample::of(&stat);
            slept += SAMPLE_INTERVAL * u32::from(is_asleep);
            if computed - before + slept > time_max {
                return on_excess();
            }
        }
    };

    thread::scope(|scope| {
        scope.spawn(watch);
        let _running = running;
        work()
    })
}

struct Sample {
    computed: Duration,
    is_asleep: bool,
}

impl Sample {
    /// proc_pid_stat(5) has the fields. The thread's name may contain spaces, so they are counted from its end.
    fn of(stat: &File) -> Sample {
        let mut bytes = [0; 1024];
        let len = stat.read_at(&mut bytes, 0).expect("the thread outlives its watchdog");
        let text = String::from_utf8_lossy(&bytes[..len]);
        let fields: Vec<&str> = text.rsplit(')').next().unwrap_or_default().split_whitespace().collect();

        let ticks = |at: usize| fields[at].parse::<u32>().expect("a number of ticks");
        Sample { computed: TICK * (ticks(11) + ticks(12)), is_asleep: fields[0] == "S" }
    }
}
