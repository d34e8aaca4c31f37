//! `watch`, including interactive mode and running a command for each event.
//!
//! As in Go, the stream is read on while a command runs or the output blocks, and the events wait in memory. Otherwise a
//! compaction could remove them first.

use cobra::complain;
use std::ffi::OsString;
use std::io::BufRead as _;
use std::os::unix::ffi::OsStringExt as _;
use std::process::{Command, Stdio};

use client::watch::{Notification, WatchNumber, Watcher};
use notation::quote;
use proto::etcdserverpb as pb;
use proto::mvccpb::{Event, KeyValue, event::EventType};
use tokio::sync::mpsc;
use tokio::task::{self, JoinSet};

use super::child::{signal_text, spawn_text};
use crate::cli::Invocation;
use crate::cli::table::WATCH;
use crate::print::Printer;
use crate::scan::words;
use cobra::exit::{self, Failure, Outcome, bad_args, write_line};
use cobra::flag::Flags;
use cobra::parse::{Arg, parse};
use cobra::resolve::HELP;
use session::{Session, WATCH_END, WATCH_KEY};

/// The maximum number of queued input lines in interactive mode.
const LINE_QUEUE: usize = 16;

/// The maximum number of notifications that share one switch to another thread.
const BATCH_MAX: usize = 256;

const BAD_NUMBER: &str = "bad number of arguments";
const CONFLICTING_KEY: &str = "bad number of arguments (found conflicting environment key)";
const NO_COMMAND: &str = "bad number of arguments (found separator --, but no commands)";

/// The keys to watch, and the command to run for each event.
#[derive(Debug, Default, PartialEq, Eq)]
struct Target {
    /// The key and an optional range end.
    keys: Vec<Arg>,
    command: Vec<Arg>,
}

/// Key and range end from the environment; empty if unset.
struct Defaults {
    key: Arg,
    end: Arg,
}

impl Defaults {
    fn read() -> Result<Defaults, Failure> {
        let variable = |name| std::env::var_os(name).unwrap_or_default().into_vec();
        let defaults = Defaults { key: variable(WATCH_KEY), end: variable(WATCH_END) };
        if defaults.key.is_empty() && !defaults.end.is_empty() {
            let text = format!("{WATCH_KEY} is empty but got {WATCH_END}={}", quote(&defaults.end));
            return Err(bad_args(text));
        }
        Ok(defaults)
    }

    fn keys(&self) -> Vec<Arg> {
        [&self.key, &self.end].into_iter().filter(|part| !part.is_empty()).cloned().collect()
    }
}

pub async fn run(run: &mut Invocation, argv: &[Arg]) -> Outcome {
    let defaults = Defaults::read()?;
    if run.flags.bool("interactive") {
        return interactive(run, &defaults).await;
    }

    let target = from_command_line(argv, &run.args, &defaults).map_err(bad_args)?;
    let session = Session::open(run)?;
    let client = session.client().await?;
    let request = create_request(&run.flags, &target.keys).map_err(bad_args)?;

    let mut watcher = Watcher::new(&client);
    watcher.create(request);

    consume(watcher.read_ahead(), Printer::of(&session), target.command).await?;
    Err(Failure::new(exit::INTERRUPTED, "watch is canceled by the server"))
}

/// Prints the notifications of one watch and runs its command, in order. Both may block, so they run on another thread.
async fn consume(
    mut queue: mpsc::UnboundedReceiver<Notification>,
    printer: Printer,
    command: Vec<Arg>,
) -> Outcome {
    loop {
        let mut batch = Vec::new();
        if queue.recv_many(&mut batch, BATCH_MAX).await == 0 {
            return Ok(());
        }

        let command = command.clone();
        let handle = move |notification| {
            print(&printer, &notification)?;
            run_command(&command, &notification)
        };
        task::spawn_blocking(|| batch.into_iter().try_for_each(handle))
            .await
            .map_err(exit::with(exit::ERROR))??;
    }
}

/// The consumers of interactive mode. Each watch has its own, so that a slow command delays no other watch.
struct Consumers {
    printer: Printer,
    /// Indexed by [`WatchNumber`].
    queues: Vec<mpsc::UnboundedSender<Notification>>,
    tasks: JoinSet<Outcome>,
}

impl Consumers {
    fn add(&mut self, command: Vec<Arg>) {
        let (sender, receiver) = mpsc::unbounded_channel();
        self.queues.push(sender);
        self.tasks.spawn(consume(receiver, self.printer, command));
    }
}

fn print(printer: &Printer, notification: &Notification) -> Outcome {
    if notification.canceled
        && let Some(error) = notification.error()
    {
        complain!("watch was canceled ({error})");
    }
    if notification.is_progress() {
        write_line(&format!("progress notify: {}", notification.header.revision))?;
    }
    printer.show(notification)
}

/// Runs the command once per event, and passes the event in environment variables.
fn run_command(command: &[Arg], notification: &Notification) -> Outcome {
    let Some((program, args)) = command.split_first() else { return Ok(()) };

    for event in &notification.events {
        let mut child = Command::new(OsString::from_vec(program.clone()));
        child
            .args(args.iter().cloned().map(OsString::from_vec))
            .stdin(Stdio::null())
            .envs(environment(event, notification.header.revision));
        let result = platform::caller::with_settings(|| child.spawn()).and_then(|mut child| child.wait());
        let error = match result {
            Ok(status) if status.success() => continue,
            Ok(status) => match status.code() {
                Some(code) => format!("exit status {code}"),
                None => signal_text(status),
            },
            Err(error) => spawn_text(program, &error),
        };

        let shown: Vec<String> = command.iter().map(quote).collect();
        complain!("command [{}] error ({error})", shown.join(" "));
        return Err(Failure::silent(exit::ERROR));
    }
    Ok(())
}

fn environment(event: &Event, revision: i64) -> [(&'static str, String); 4] {
    let nothing = KeyValue::default();
    let kv = event.kv.as_ref().unwrap_or(&nothing);
    let kind = EventType::try_from(event.r#type)
        .map_or_else(|_| event.r#type.to_string(), |kind| kind.as_str_name().to_owned());
    [
        ("ETCD_WATCH_REVISION", revision.to_string()),
        ("ETCD_WATCH_EVENT_TYPE", quote(kind)),
        ("ETCD_WATCH_KEY", quote(&kv.key)),
        ("ETCD_WATCH_VALUE", quote(&kv.value)),
    ]
}

fn create_request(flags: &Flags, keys: &[Arg]) -> Result<pb::WatchCreateRequest, &'static str> {
    let key = keys.first().ok_or(BAD_NUMBER)?;
    let prefix = flags.bool("prefix");
    let (key, mut end) = super::range_of(key, prefix, false);
    if let [_, given] = keys {
        if prefix {
            return Err("`range_end` and `--prefix` are mutually exclusive");
        }
        end.clone_from(given);
    }

    Ok(pb::WatchCreateRequest {
        // An empty key becomes `\0`, the smallest key.
        key: if key.is_empty() { vec![0] } else { key }.into(),
        range_end: end.into(),
        start_revision: flags.int("rev"),
        prev_kv: flags.bool("prev-kv"),
        progress_notify: flags.bool("progress-notify"),
        ..pb::WatchCreateRequest::default()
    })
}

/// Parses the keys and the command from the command line. The raw `argv` is needed to find the `--` before the command,
/// because the flag parser has removed it from `args`.
fn from_command_line(argv: &[Arg], args: &[Arg], defaults: &Defaults) -> Result<Target, &'static str> {
    let start = argv.iter().position(|arg| arg == b"watch").map_or(0, |at| at + 1);
    let raw = &argv[start..];
    let separator = raw.iter().position(|arg| arg == b"--");

    let has_key = !defaults.key.is_empty();
    match separator {
        Some(at) if at + 1 == raw.len() => return Err(NO_COMMAND),
        // With a key from the environment, all arguments must follow the separator.
        Some(at) if has_key && args.len() > raw.len() - at - 1 => return Err(CONFLICTING_KEY),
        None if raw.is_empty() && !has_key => return Err(BAD_NUMBER),
        None if !args.is_empty() && has_key => return Err(CONFLICTING_KEY),
        _ => {}
    }

    let command = separator.map_or(&[][..], |at| &raw[at + 1..]);
    Ok(target(args, command, defaults))
}

/// Builds the target from the positional `args`, which end with `command`. The keys are those from the environment,
/// followed by the arguments before `command`.
fn target(args: &[Arg], command: &[Arg], defaults: &Defaults) -> Target {
    let own = args.len().saturating_sub(command.len());
    let mut keys = defaults.keys();
    keys.extend_from_slice(&args[..own]);
    Target { keys, command: command.to_vec() }
}

/// Parses an interactive `watch …` line.
fn from_line(words: &[Arg], defaults: &Defaults) -> Result<(Flags, Target), String> {
    let args = &words[1..];
    let separator = args.iter().position(|arg| arg == b"--");
    if separator.is_some_and(|at| at + 1 == args.len()) {
        return Err(NO_COMMAND.to_owned());
    }

    let mut flags = Flags::new(WATCH.flags.iter().chain([&HELP]));
    let positional = parse(&mut flags, args)?;
    let has_key = !defaults.key.is_empty();
    // The key must come from either the line or the environment, and not from both.
    if separator.is_none() && positional.is_empty() != has_key {
        return Err(if has_key { CONFLICTING_KEY } else { BAD_NUMBER }.to_owned());
    }

    let command = separator.map_or(&[][..], |at| &args[at + 1..]);
    let target = target(&positional, command, defaults);
    Ok((flags, target))
}

/// Reads requests from standard input while printing the events of the watches created so far.
async fn interactive(run: &mut Invocation, defaults: &Defaults) -> Outcome {
    let session = Session::open(run)?;
    let client = session.client().await?;
    let mut watcher = Watcher::new(&client);
    let mut consumers =
        Consumers { printer: Printer::of(&session), queues: Vec::new(), tasks: JoinSet::new() };
    let mut lines = read_lines().map_err(exit::with(exit::ERROR))?;

    loop {
        tokio::select! {
            line = lines.recv() => {
                let Some(line) = line else {
                    let text = "error reading watch request line: EOF";
                    return Err(Failure::new(exit::INVALID_INPUT, text));
                };
                execute_line(&line, defaults, &mut watcher, &mut consumers)?;
            }
            // A queue closes only when its consumer fails, which the last branch reports.
            (number, notification) = next(&mut watcher) => drop(consumers.queues[number].send(notification)),
            Some(ended) = consumers.tasks.join_next() => ended.map_err(exit::with(exit::ERROR))??,
        }
    }
}

/// Returns the next notification, or stays pending if there are no watches.
async fn next(watcher: &mut Watcher) -> (WatchNumber, Notification) {
    match watcher.next().await {
        Some(next) => next,
        None => std::future::pending().await,
    }
}

/// Executes one line of interactive input: `watch …` or `progress`.
///
/// Some mistakes, such as an unknown first word, only print a message. An invalid escape in a quoted word or an error
/// from [`from_line`] is returned as a failure, which ends the process.
fn execute_line(
    line: &[u8],
    defaults: &Defaults,
    watcher: &mut Watcher,
    consumers: &mut Consumers,
) -> Outcome {
    let shown = String::from_utf8_lossy(line);
    let words = words(line).map_err(exit::with(exit::INVALID_INPUT))?;
    match words.first().map(Vec::as_slice) {
        None => complain!("Invalid command: {shown} (watch and progress supported)"),
        Some(b"watch") if words.len() < 2 && defaults.key.is_empty() => {
            complain!("Invalid command {shown} (command type or key is not provided)");
        }
        Some(b"watch") => {
            let (flags, target) = from_line(&words, defaults).map_err(bad_args)?;
            match create_request(&flags, &target.keys) {
                Ok(request) => {
                    consumers.add(target.command);
                    watcher.create(request);
                }
                Err(error) => complain!("Invalid command {shown} ({error})"),
            }
        }
        Some(b"progress") => watcher.request_progress(),
        Some(_) => complain!("Invalid command {shown} (only support watch)"),
    }
    Ok(())
}

/// Reads the lines of standard input on a separate thread. A last line without a newline is dropped.
fn read_lines() -> std::io::Result<mpsc::Receiver<Vec<u8>>> {
    let (sender, receiver) = mpsc::channel(LINE_QUEUE);
    let thread = std::thread::Builder::new().spawn(move || {
        let mut line = Vec::new();
        while std::io::stdin().lock().read_until(b'\n', &mut line).is_ok() && line.pop() == Some(b'\n') {
            if sender.blocking_send(std::mem::take(&mut line)).is_err() {
                return;
            }
        }
    });
    thread.map(|_| receiver).map_err(notation::os_context("start a thread for standard input"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn args(line: &str) -> Vec<Arg> {
        line.split(' ').filter(|word| !word.is_empty()).map(|word| word.as_bytes().to_vec()).collect()
    }

    fn defaults(key: &str, end: &str) -> Defaults {
        Defaults { key: key.into(), end: end.into() }
    }

    fn check(argv: &str, parsed: &str, env: (&str, &str), expected: Result<(&str, &str), &'static str>) {
        let expected = expected.map(|(keys, command)| Target { keys: args(keys), command: args(command) });
        assert_eq!(
            from_command_line(&args(argv), &args(parsed), &defaults(env.0, env.1)),
            expected,
            "{argv}"
        );
    }

    #[test]
    fn command_lines() {
        check("etcdctl watch foo bar", "foo bar", ("", ""), Ok(("foo bar", "")));
        check("etcdctl watch foo --rev 1 -- echo hi", "foo echo hi", ("", ""), Ok(("foo", "echo hi")));
        check("etcdctl watch", "", ("", ""), Err(BAD_NUMBER));
        check("etcdctl watch", "", ("foo", "bar"), Ok(("foo bar", "")));
        check("etcdctl watch -- echo hi", "echo hi", ("foo", ""), Ok(("foo", "echo hi")));
        check("etcdctl watch x -- echo hi", "x echo hi", ("foo", ""), Err(CONFLICTING_KEY));
        check("etcdctl watch x", "x", ("foo", ""), Err(CONFLICTING_KEY));
        check("etcdctl watch foo --", "foo", ("", ""), Err(NO_COMMAND));
    }

    #[test]
    fn lines() {
        let parse = |line: &str, key| from_line(&args(line), &defaults(key, "")).map(|(_, target)| target);
        assert_eq!(
            parse("watch foo --rev 3 -- echo hi", ""),
            Ok(Target { keys: args("foo"), command: args("echo hi") })
        );
        assert_eq!(parse("watch", "foo"), Ok(Target { keys: args("foo"), command: vec![] }));
        assert_eq!(parse("watch --prefix", ""), Err(BAD_NUMBER.to_owned()));
        assert_eq!(parse("watch a", "foo"), Err(CONFLICTING_KEY.to_owned()));
        assert_eq!(parse("watch --bad", ""), Err("unknown flag: --bad".to_owned()));
    }

    #[test]
    fn the_environment_of_a_command() {
        let kv = KeyValue { key: b"k\n"[..].into(), value: b"\"v\""[..].into(), ..KeyValue::default() };
        let event = Event { r#type: 1, kv: Some(kv), prev_kv: None };
        let values = environment(&event, 11).map(|(_, value)| value);
        assert_eq!(values, ["11", "\"DELETE\"", "\"k\\n\"", "\"\\\"v\\\"\""]);
    }
}
