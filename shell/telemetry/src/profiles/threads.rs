//! Lists the process's threads from `/proc`.

use procfs::process::{Process, Stat};
use std::fmt::Write;

/// A line per thread: ID, state as in proc(5), seconds of CPU time, name.
pub fn list() -> String {
    let tasks = Process::myself().and_then(|process| process.tasks()).into_iter().flatten();
    // A thread may exit during the listing.
    let mut threads: Vec<Stat> = tasks.filter_map(|task| task.ok()?.stat().ok()).collect();
    threads.sort_by_key(|thread| thread.pid);

    let mut text = format!("{} threads\n{:>8} state {:>10} name\n", threads.len(), "id", "cpu");
    for Stat { pid, state, utime, stime, comm, .. } in threads {
        let seconds = (utime + stime) as f64 / procfs::ticks_per_second() as f64;
        writeln!(text, "{pid:>8} {state:<5} {seconds:>9.2}s {comm}").expect("a String takes every write");
    }
    text
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_thread_is_listed_by_its_name() {
        let text = std::thread::Builder::new()
            .name("front (1) x".into())
            .spawn(super::list)
            .unwrap()
            .join()
            .unwrap();
        assert!(text.lines().any(|line| line.contains(" R ") && line.ends_with("s front (1) x")), "{text}");
    }
}
