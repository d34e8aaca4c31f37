//! Points to the right command where a new user is likely to try another.

use std::io::{self, IsTerminal};

use cobra::{
    complain,
    exit::{self, Failure, Outcome},
    parse::Arg,
};

use crate::route::first_word;

/// Says that a member starts, where the user has probably meant something else.
pub fn announce_member(args: &[Arg]) {
    match args {
        // A service may start its member like this, and a program may read its log.
        [] if io::stderr().is_terminal() => complain!(
            "Starting a member, as etcd does. For a tour, run \"quorate demo\"; for the tools, \"quorate help\"."
        ),
        [flag] if flag == b"-v" => {
            complain!("Starting a member, as \"etcd -v\" does. For the version, run \"quorate version\".");
        }
        _ => {}
    }
}

/// Fails if the command has another name. `args` begin with the command, and `is_known` says whether `quorate` has that word.
pub fn check(args: &[Arg], mut is_known: bool) -> Outcome {
    let mut command = String::from_utf8_lossy(&args[0]).into_owned();
    let mut of_etcdctl = ctl::PROGRAM.root.child(&args[0]);
    if let ("member", Some(at)) = (command.as_str(), first_word(&args[1..])) {
        let word = &args[1 + at];
        command = format!("member {}", String::from_utf8_lossy(word));
        of_etcdctl = of_etcdctl.and_then(|member| member.child(word));
        is_known = membership::MEMBER.child(word).is_some();
    }

    let advice = match command.as_str() {
        "get" => r#""etcdctl get", or "quorate ls" and "quorate show""#.to_owned(),
        "status" | "health" => format!(r#""quorate doctor", or "etcdctl endpoint {command}""#),
        "ui" | "web" | "dashboard" => r#""quorate console""#.to_owned(),
        command if of_etcdctl.is_some() && !is_known => format!(r#""etcdctl {command}""#),
        _ => return Ok(()),
    };
    Err(Failure::new(exit::BAD_ARGS, format!(r#"unknown command "{command}" for "quorate"; use {advice}"#)))
}
