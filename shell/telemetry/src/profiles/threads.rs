//! Lists the process's threads from `/proc`.

use crate::metrics::TICKS_PER_SECOND;
use std::{fmt::Write, fs};

/// A line per thread: ID, state as in proc(5), seconds of CPU time, name.
pub fn list() -> String {
    let tasks = fs::read_dir("/proc/self/task").into_iter().flatten().flatten();
    // A thread may exit during the listing.
    let mut threads: Vec<Thread> =
        tasks.filter_map(|task| Thread::parse(&fs::read_to_string(task.path().join("stat")).ok()?)).collect();
    threads.sort_by_key(|thread| thread.id);

    let mut text = format!("{} threads\n{:>8} state {:>10} name\n", threads.len(), "id", "cpu");
    for Thread { id, state, cpu_seconds, name } in threads {
        writeln!(text, "{id:>8} {state:<5} {cpu_seconds:>9.2}s {name}").expect("a String takes every write");
    }
    text
}

#[derive(Debug, PartialEq)]
struct Thread {
    id: u32,
    state: String,
    cpu_seconds: f64,
    name: String,
}

impl Thread {
    /// Parses a thread's `stat` file. The thread name in it may contain spaces and parentheses.
    fn parse(stat: &str) -> Option<Thread> {
        let (id, rest) = stat.split_once(" (")?;
        let (name, rest) = rest.rsplit_once(") ")?;
        let fields: Vec<&str> = rest.split(' ').collect();
        // proc(5) numbers the fields from 1, and `fields` starts at number 3, the state.
        let ticks = |number: usize| fields.get(number - 3)?.parse::<f64>().ok();

        Some(Thread {
            id: id.parse().ok()?,
            state: (*fields.first()?).to_owned(),
            // User time and system time.
            cpu_seconds: (ticks(14)? + ticks(15)?) / TICKS_PER_SECOND,
            name: name.to_owned(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_threads_line_is_read() {
        let stat = "4711 (front (1) x) S 1 4700 4700 0 -1 4194368 9 0 0 0 150 75 0 0 20 0 14 0 5 0 0";
        let expected = Thread { id: 4711, state: "S".into(), cpu_seconds: 2.25, name: "front (1) x".into() };
        assert_eq!(Thread::parse(stat), Some(expected));
        assert_eq!(Thread::parse("4711 (state"), None);
    }
}
