//! Runs the etcdctl binary without a server, and checks its output and exit codes.

use std::fs::File;
use std::io::{Read as _, Write as _};
use std::process::{Command, Stdio};

use rustix::pty::{OpenptFlags, ioctl_tiocgptpeer, openpt, unlockpt};
use rustix::termios::{LocalModes, tcgetattr};

/// An endpoint without a listener: port 1 is privileged, and no test binds it.
const DEAD: &str = "--endpoints=127.0.0.1:1";

struct Outcome {
    out: String,
    err: String,
    code: Option<i32>,
}

fn run(args: &[&str], env: &[(&str, &str)], input: &str) -> Outcome {
    let mut command = Command::new(env!("CARGO_BIN_EXE_etcdctl"));
    for (name, _) in std::env::vars().filter(|(name, _)| name.starts_with("ETCD")) {
        command.env_remove(name);
    }
    command.args(args).envs(env.iter().copied());
    let mut child =
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    // A command that reads no input may have exited already.
    let _gone = child.stdin.take().unwrap().write_all(input.as_bytes());
    let output = child.wait_with_output().unwrap();
    let text = |bytes| String::from_utf8(bytes).unwrap();
    Outcome { out: text(output.stdout), err: text(output.stderr), code: output.status.code() }
}

/// Asserts the last error line and the exit code of a failing command.
fn check(args: &[&str], error: &str, code: i32) {
    let outcome = run(args, &[], "");
    let last = outcome.err.lines().last().unwrap_or("");
    assert_eq!((last, outcome.out.as_str(), outcome.code), (error, "", Some(code)), "{args:?}");
}

/// When its output is a closed pipe, etcdctl exits with 141, the status that a shell reports after SIGPIPE.
#[test]
fn without_a_reader_the_program_ends_silently() {
    for args in [&["--help"][..], &["version"], &["--nope"], &["nope"], &["help", "nope"], &["get"]] {
        let (reader, writer) = std::io::pipe().unwrap();
        drop(reader);
        let mut command = Command::new(env!("CARGO_BIN_EXE_etcdctl"));
        command.args(args).stdin(Stdio::null()).stdout(writer.try_clone().unwrap()).stderr(writer);
        assert_eq!(command.status().unwrap().code(), Some(141), "{args:?}");
    }
}

/// As in Go's etcdctl, log lines use local time and no HTML escapes.
#[test]
fn log_lines() {
    let env = [("TZ", "IST-5:30"), ("ETCDCTL_NOTHING", "<a>"), ("ETCDCTL_DIAL_TIMEOUT", "1ms")];
    let outcome = run(&["get", "k", "--command-timeout=1ms", DEAD], &env, "");
    let line = outcome.err.lines().next().unwrap();
    assert!(
        line.starts_with("{\"level\":\"warn\",\"ts\":\"2") && line.contains("+0530\",\"caller\":\""),
        "{line}"
    );
    let end = "\"msg\":\"unrecognized environment variable\",\"environment-variable\":\"ETCDCTL_NOTHING=<hidden>\"}";
    assert!(line.ends_with(end), "{line}");
}

#[test]
fn the_version() {
    let outcome = run(&["version"], &[], "");
    assert_eq!(outcome.out, "etcdctl version: 3.7.5\nAPI version: 3.7\n");
    assert_eq!((outcome.err.as_str(), outcome.code), ("", Some(0)));
}

#[test]
fn help_goes_to_stdout_and_usage_errors_to_stderr() {
    let help = run(&[], &[], "");
    assert!(help.out.contains("\nKey-value commands\n  compaction  "), "{}", help.out);
    assert_eq!((help.err.as_str(), help.code), ("", Some(0)));
    let mistake = run(&["put", "--foo"], &[], "");
    assert!(mistake.err.starts_with("Error: unknown flag: --foo\nUsage:\n  etcdctl put [options] "));
    assert_eq!((mistake.out.as_str(), mistake.code), ("", Some(1)));
    let unknown = run(&["gett"], &[], "");
    assert_eq!(
        unknown.err,
        "Error: unknown command \"gett\" for \"etcdctl\"\n\nDid you mean this?\n\tget\n\nRun 'etcdctl --help' for usage.\n"
    );
    assert_eq!(unknown.code, Some(1));
}

#[test]
fn arguments_are_checked_before_connecting() {
    check(
        &["get"],
        "Error: get command needs one argument as key and an optional argument as range_end",
        128,
    );
    check(&["put", "k"], "Error: put command needs 1 argument and input from stdin or 2 arguments", 128);
    check(
        &["del"],
        "Error: del command needs one argument as key and an optional argument as range_end",
        128,
    );
    check(&["compaction", "x"], "Error: strconv.ParseInt: parsing \"x\": invalid syntax", 1);
    check(&["get", "k", "-w", "x"], "Error: unsupported output format", 4);
    check(&["watch", "k", "--"], "Error: bad number of arguments (found separator --, but no commands)", 128);
    check(
        &["lease", "revoke", "zz"],
        "Error: bad lease ID arg (strconv.ParseInt: parsing \"zz\": invalid syntax), expecting ID in Hex",
        128,
    );
    check(&["--endpoints=", "get", "k"], "Error: etcdclient: no available endpoints", 2);
}

#[test]
fn an_unreachable_server() {
    let timeout = "--command-timeout=20ms";
    check(&[DEAD, timeout, "get", "k"], "Error: context deadline exceeded", 1);
    check(&[DEAD, timeout, "endpoint", "health"], "Error: unhealthy cluster", 1);
    check(
        &[DEAD, timeout, "endpoint", "status"],
        "Failed to get the status of endpoint 127.0.0.1:1 (context deadline exceeded)",
        1,
    );
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("backup");
    let path = path.to_str().unwrap();
    check(&[DEAD, timeout, "snapshot", "save", path], "Error: context deadline exceeded", 5);
    assert!(!std::path::Path::new(&format!("{path}.part")).exists());
}

#[test]
fn checks_refuse_an_unknown_load() {
    for command in ["datascale", "perf"] {
        check(&["check", command, "--load=huge"], "Error: unknown load option huge", 4);
    }
}

#[test]
fn certificates_that_cannot_be_used() {
    let half = "Error: KeyFile and CertFile must both be present[key: , cert: c.pem]";
    check(&["--cert", "c.pem", "get", "k"], half, 128);
    check(&["--cacert", "/none", "get", "k"], "Error: open /none: no such file or directory", 128);
    check(&["make-mirror", "m", "--dest-cert", "c.pem"], half, 128);
}

#[test]
fn the_environment() {
    let shadowed = run(&[DEAD, "get", "k"], &[("ETCDCTL_ENDPOINTS", "x")], "");
    assert!(shadowed.err.starts_with("{\"level\":\"fatal\",\"ts\":"), "{}", shadowed.err);
    assert!(shadowed.err.ends_with(",\"environment-variable\":\"ETCDCTL_ENDPOINTS\"}\n"));
    assert_eq!(shadowed.code, Some(1));
    let unknown = run(&["get", "k", "-w", "x"], &[("ETCDCTL_API", "3")], "");
    assert!(unknown.err.contains(
        "\"unrecognized environment variable\",\"environment-variable\":\"ETCDCTL_API=<hidden>\"}"
    ));
    let format = run(&["get", "k"], &[("ETCDCTL_WRITE_OUT", "x")], "");
    assert_eq!((format.err.as_str(), format.code), ("Error: unsupported output format\n", Some(4)));
    let conflict = run(&["watch", "k"], &[("ETCDCTL_WATCH_KEY", "x")], "");
    assert_eq!(conflict.err, "Error: bad number of arguments (found conflicting environment key)\n");
}

#[test]
fn a_command_with_a_leftover_argument_is_refused() {
    for (line, cause) in [
        ("put key two words", "at most 2 arguments"),
        ("role grant-permission app read a b c", "at most one endkey"),
        ("role revoke-permission app a b c", "at most one endkey"),
        ("role grant-permission app read  z", "an empty key cannot have an endkey"),
        ("user add app --no-password --new-user-password x", "mutually exclusive"),
        ("defrag 10.0.0.2:2379", "accepts 0 arg"),
        ("defrag --cluster false", "accepts 0 arg"),
        ("endpoint health 10.0.0.2:2379", "accepts 0 arg"),
        ("endpoint status 10.0.0.2:2379", "accepts 0 arg"),
        ("endpoint hashkv 10.0.0.2:2379", "accepts 0 arg"),
        ("member list 10.0.0.2:2379", "accepts 0 arg"),
        ("check perf large", "accepts 0 arg"),
        ("get three word key", "needs one argument as key"),
    ] {
        let words: Vec<&str> = [DEAD].into_iter().chain(line.split(' ')).collect();
        let ran = run(&words, &[], "");
        assert!(ran.err.contains(cause) && ran.code != Some(0), "{line}: {}", ran.err);
    }
}

#[test]
fn a_leftover_argument_that_says_nothing_is_ignored() {
    for line in ["defrag --cluster true", "endpoint status ", "get a z --keys-only true", "put key value "] {
        let words: Vec<&str> = [DEAD, "--command-timeout=1ms"].into_iter().chain(line.split(' ')).collect();
        let ran = run(&words, &[], "");
        assert!(ran.err.contains("deadline exceeded"), "{line}: {}", ran.err);
    }
}

#[test]
fn a_transaction_is_checked_before_it_is_sent() {
    let txn = |input| run(&[DEAD, "txn"], &[], input);
    let ended = txn("mod(\"a\") > \"0\"\n\nput a b\n");
    assert!(ended.err.starts_with("Error: EOF: an empty line is missing") && ended.code == Some(3));
    for (input, cause) in [
        ("\nput key {\"port\": 80}\n\n\n", "too many arguments"),
        ("\nget a b c\n\n\n", "too many arguments"),
        ("\nput key \"two words\n\n\n", "is not closed"),
        ("\nput key\n\n\n", "put needs a key and a value"),
        ("\n\nput a b\n\nput c d\n\n", "ends the transaction: put c d"),
    ] {
        let ran = txn(input);
        assert!(ran.err.contains(cause) && ran.code == Some(3), "{input}: {}", ran.err);
    }
    let malformed = txn("mod(\"a\")> \"0\"\n");
    assert_eq!(malformed.err, "Error: malformed comparison: mod(\"a\")> \"0\"; got mod(\"a\")  \"\"\n");
    let usage = txn("\nput --foo a b\n");
    assert!(usage.err.starts_with("Usage:\n   put [options] "), "{}", usage.err);
    assert!(usage.err.ends_with("\nError: invalid txn request: put --foo a b\n"));
    assert_eq!(usage.code, Some(3));
}

#[test]
fn the_bash_script_can_be_loaded() {
    let script = run(&["completion", "bash"], &[], "").out;
    let mut bash = Command::new("bash")
        .args(["-c", "source /dev/stdin && complete -p etcdctl"])
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    bash.stdin.take().unwrap().write_all(script.as_bytes()).unwrap();
    let output = bash.wait_with_output().unwrap();
    assert_eq!(String::from_utf8(output.stdout).unwrap(), "complete -F __etcdctl_complete etcdctl\n");
}

#[test]
fn a_prompt_hides_the_password_without_other_programs_and_restores_the_terminal() {
    for (keys, error) in [("one\ntwo\n", "passwords are different"), ("on\x03", "interrupted")] {
        let flags = OpenptFlags::RDWR | OpenptFlags::NOCTTY | OpenptFlags::CLOEXEC;
        let mut keyboard = File::from(openpt(flags).unwrap());
        unlockpt(&keyboard).unwrap();
        let terminal = ioctl_tiocgptpeer(&keyboard, flags).unwrap();
        let settings = || tcgetattr(&terminal).unwrap();
        let before = format!("{:?}", settings());

        let mut command = Command::new(env!("CARGO_BIN_EXE_etcdctl"));
        command.args([DEAD, "user", "add", "alice"]).env_clear().env("PATH", "/nonexistent");
        command.stdin(terminal.try_clone().unwrap()).stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut child = command.spawn().unwrap();
        child.stdout.as_mut().unwrap().read_exact(&mut [0]).unwrap();
        assert!(!settings().local_modes.contains(LocalModes::ECHO));

        keyboard.write_all(keys.as_bytes()).unwrap();
        let errors = String::from_utf8(child.wait_with_output().unwrap().stderr).unwrap();
        assert!(errors.contains(error), "{errors}");
        assert_eq!(format!("{:?}", settings()), before);
    }
}
