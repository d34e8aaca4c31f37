//! Points to the right command where a new user is likely to try another.

use std::io::{self, IsTerminal};

use cobra::{
    complain,
    exit::{self, Failure, Outcome},
    parse::Arg,
};

use crate::route::first_word;

/// The commands that only `etcdctl` has.
const OF_ETCDCTL: [&str; 20] = [
    "alarm",
    "auth",
    "compaction",
    "defrag",
    "del",
    "endpoint",
    "get",
    "lease",
    "lock",
    "member add",
    "member list",
    "member promote",
    "member remove",
    "member update",
    "put",
    "role",
    "snapshot",
    "txn",
    "user",
    "watch",
];

/// Says what `quorate` without arguments does. A log that a program reads gets no such line.
pub fn announce_member() {
    if io::stderr().is_terminal() {
        complain!(
            "Starting a member, as etcd does. For a tour, run \"quorate demo\"; for the tools, \"quorate help\"."
        );
    }
}

/// Fails if the command has another name. `args` begin with the command.
pub fn check(args: &[Arg]) -> Outcome {
    let mut command = String::from_utf8_lossy(&args[0]).into_owned();
    if let ("member", Some(at)) = (command.as_str(), first_word(&args[1..])) {
        command = format!("member {}", String::from_utf8_lossy(&args[1 + at]));
    }
    let advice = match command.as_str() {
        "get" => r#""etcdctl get", or "quorate ls" and "quorate show""#.to_owned(),
        "status" | "health" => format!(r#""quorate doctor", or "etcdctl endpoint {command}""#),
        "ui" | "web" | "dashboard" => r#""quorate console""#.to_owned(),
        command if OF_ETCDCTL.contains(&command) => format!(r#""etcdctl {command}""#),
        _ => return Ok(()),
    };
    Err(Failure::new(exit::ERROR, format!(r#"unknown command "{command}" for "quorate"; use {advice}"#)))
}
