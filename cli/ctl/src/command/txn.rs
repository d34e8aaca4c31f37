//! `txn`: reads a transaction from standard input, in three parts: comparisons, success requests and failure requests.

use cobra::complain;
use std::io::{BufRead as _, IsTerminal as _};
use std::time::Duration;

use client::{CallOptions, method};
use notation::{parse_int, quote};
use proto::etcdserverpb as pb;
use proto::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use proto::etcdserverpb::request_op::Request;

use super::{del, get, put};
use crate::cli::Invocation;
use crate::cli::action::Action;
use crate::cli::table::{PROGRAM, TXN_OPS};
use crate::print::Printer;
use crate::scan::{Scanner, words};
use cobra::exit::{self, Failure, Outcome, bad_args, write_line};
use cobra::help;
use cobra::resolve::{Resolved, resolve};
use session::Session;

/// How long to wait for the end of the input. A caller may keep its pipe open until it has the answer.
const END_WAIT: Duration = Duration::from_secs(1);

pub async fn run(run: &mut Invocation) -> Outcome {
    if !run.args.is_empty() {
        return Err(bad_args("txn command does not accept argument"));
    }

    let session = Session::open(run)?;
    let client = session.client().await?;
    let interactive = run.flags.bool("interactive");

    announce(interactive, "compares:")?;
    let mut compare = Vec::new();
    while let Some(line) = next_line()? {
        compare.push(parse_compare(&line)?);
    }

    announce(interactive, "success requests (get, put, del):")?;
    let success = requests().await?;
    announce(interactive, "failure requests (get, put, del):")?;
    let failure = requests().await?;
    if let Some(line) = leftover_line() {
        return Err(invalid("nothing may follow the third empty line, which ends the transaction", &line));
    }

    let request = pb::TxnRequest { compare, success, failure };
    let response =
        client.call(&method::TXN, CallOptions::default(), request).await.map_err(exit::with(exit::ERROR))?;
    Printer::of(&session).show(&response)
}

fn announce(interactive: bool, part: &str) -> Outcome {
    if interactive { write_line(part) } else { Ok(()) }
}

/// Reads a trimmed line. Returns `None` for the empty line that ends a part.
fn next_line() -> Result<Option<Vec<u8>>, Failure> {
    let mut line = Vec::new();
    std::io::stdin().lock().read_until(b'\n', &mut line).map_err(exit::with(exit::INVALID_INPUT))?;
    if line.last() != Some(&b'\n') {
        return Err(Failure::new(
            exit::INVALID_INPUT,
            "EOF: an empty line is missing; one must follow the comparisons, one the success requests, and one the \
             failure requests",
        ));
    }
    let line = line.trim_ascii();
    Ok((!line.is_empty()).then(|| line.to_vec()))
}

/// The first line with text after the end of the transaction. What is typed ahead on a terminal belongs to the shell.
fn leftover_line() -> Option<Vec<u8>> {
    if std::io::stdin().is_terminal() {
        return None;
    }
    let (found, line) = std::sync::mpsc::channel();
    std::thread::spawn(move || {
        let mut lines = std::io::stdin().lock().split(b'\n').map_while(Result::ok);
        found.send(lines.find(|line| !line.trim_ascii().is_empty()))
    });
    line.recv_timeout(END_WAIT).ok()?
}

async fn requests() -> Result<Vec<pb::RequestOp>, Failure> {
    let mut requests = Vec::new();
    while let Some(line) = next_line()? {
        requests.push(parse_request(&line).await?);
    }
    Ok(requests)
}

fn invalid(kind: &str, line: &[u8]) -> Failure {
    Failure::new(exit::INVALID_INPUT, format!("{kind}: {}", String::from_utf8_lossy(line)))
}

/// Parses a `put`, `get` or `del` with its arguments and flags.
async fn parse_request(line: &[u8]) -> Result<pb::RequestOp, Failure> {
    let words = words(line).map_err(exit::with(exit::INVALID_INPUT))?;
    if words.len() < 2 {
        return Err(invalid("invalid txn compare request", line));
    }

    let run = match resolve(&TXN_OPS, &words) {
        Resolved::Run(run) => run,
        Resolved::BadUsage(path, _) => {
            complain!("{}", help::usage(&PROGRAM, &path));
            return Err(invalid("invalid txn request", line));
        }
        Resolved::Help(_) | Resolved::UnknownCommand(..) => {
            return Err(invalid("invalid txn request", line));
        }
    };

    let request = match run.path.command().action {
        _ if run.args.len() > 2 => {
            return Err(invalid("too many arguments (quote a key or value that has spaces)", line));
        }
        // The rest of the input is the transaction, and no value.
        Some(Action::Put) if run.args.len() < 2 && !run.flags.bool("ignore-value") => {
            return Err(invalid("put needs a key and a value", line));
        }
        Some(Action::Put) => Request::RequestPut(put::request(&run.flags, &run.args)?),
        Some(Action::Get) => Request::RequestRange(get::request(&run.flags, &run.args)?),
        Some(Action::Del) => Request::RequestDeleteRange(del::request(&run.flags, &run.args).await?),
        _ => return Err(invalid("invalid txn request", line)),
    };
    Ok(pb::RequestOp { request: Some(request) })
}

/// The scanned parts of a comparison such as `mod("key") > "0"`. Parts from the first syntax error on stay empty.
#[derive(Default)]
struct Scanned {
    key: Vec<u8>,
    operator: String,
    value: Vec<u8>,
    is_complete: bool,
    has_more: bool,
}

fn scan(text: &[u8]) -> Scanned {
    fn scan_parts(mut scanner: Scanner<'_>, scanned: &mut Scanned) -> Option<()> {
        scanned.key = scanner.quoted()?;
        scanner.literal(b')')?;
        scanner.space()?;
        scanned.operator = String::from_utf8_lossy(scanner.word()?).into_owned();
        scanner.space()?;
        scanned.value = scanner.quoted()?;
        scanned.has_more = scanner.word().is_some();
        Some(())
    }

    let mut scanned = Scanned::default();
    scanned.is_complete = scan_parts(Scanner::new(text), &mut scanned).is_some();
    scanned
}

/// Parses `target("key") op "value"`.
fn parse_compare(line: &[u8]) -> Result<pb::Compare, Failure> {
    let shown = String::from_utf8_lossy(line);
    let malformed =
        |detail: String| Failure::new(exit::INVALID_INPUT, format!("malformed comparison: {shown}{detail}"));
    let Some(open) = line.iter().position(|byte| *byte == b'(') else { return Err(malformed(String::new())) };
    let target = String::from_utf8_lossy(&line[..open]);

    let scanned = scan(&line[open + 1..]);
    if !scanned.is_complete {
        let key = quote(&scanned.key);
        let value = quote(&scanned.value);
        return Err(malformed(format!("; got {target}({key}) {} {value}", scanned.operator)));
    }

    if scanned.has_more {
        return Err(malformed(" (text follows the value; each comparison needs its own line)".to_owned()));
    }

    let number = |radix| {
        parse_int(&String::from_utf8_lossy(&scanned.value), radix)
            .map_err(|_| invalid("invalid txn compare request", line))
    };
    let (target, union) = match target.as_ref() {
        "ver" | "version" => (CompareTarget::Version, TargetUnion::Version(number(10)?)),
        "c" | "create" => (CompareTarget::Create, TargetUnion::CreateRevision(number(10)?)),
        "m" | "mod" => (CompareTarget::Mod, TargetUnion::ModRevision(number(10)?)),
        "val" | "value" => (CompareTarget::Value, TargetUnion::Value(scanned.value.clone().into())),
        "lease" => (CompareTarget::Lease, TargetUnion::Lease(number(16)?)),
        other => return Err(malformed(format!(" (unknown target {other})"))),
    };

    let result = match scanned.operator.as_str() {
        "=" => CompareResult::Equal,
        "!=" => CompareResult::NotEqual,
        ">" => CompareResult::Greater,
        "<" => CompareResult::Less,
        other => return Err(malformed(format!(" (unknown operator {other})"))),
    };

    Ok(pb::Compare {
        result: result as i32,
        target: target as i32,
        key: scanned.key.into(),
        target_union: Some(union),
        ..pb::Compare::default()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(line: &str, result: CompareResult, target: CompareTarget, union: TargetUnion) {
        let compare = parse_compare(line.as_bytes()).unwrap();
        assert_eq!((compare.result, compare.target), (result as i32, target as i32), "{line}");
        assert_eq!(compare.target_union, Some(union), "{line}");
    }

    fn refused(line: &str, text: &str) {
        assert_eq!(parse_compare(line.as_bytes()), Err(Failure::new(3, text)));
    }

    #[test]
    fn comparisons() {
        check("mod(\"a\") > \"0\"", CompareResult::Greater, CompareTarget::Mod, TargetUnion::ModRevision(0));
        check("ver(`a`) != `-1`", CompareResult::NotEqual, CompareTarget::Version, TargetUnion::Version(-1));
        check(
            "val(\"a\") = \"\\x00\"",
            CompareResult::Equal,
            CompareTarget::Value,
            TargetUnion::Value(b"\0"[..].into()),
        );
        check("c(\"a\") < \"7\"", CompareResult::Less, CompareTarget::Create, TargetUnion::CreateRevision(7));
    }

    #[test]
    fn leases_are_compared_by_their_hexadecimal_id() {
        check(r#"lease("a") = "1f""#, CompareResult::Equal, CompareTarget::Lease, TargetUnion::Lease(31));
        check(r#"lease("a") != "0""#, CompareResult::NotEqual, CompareTarget::Lease, TargetUnion::Lease(0));
        refused(r#"lease("a") = "z""#, r#"invalid txn compare request: lease("a") = "z""#);
    }

    #[test]
    fn refusals() {
        refused(
            r#"mod("a") > "0" && mod("b") > "0""#,
            r#"malformed comparison: mod("a") > "0" && mod("b") > "0" (text follows the value; each comparison needs its own line)"#,
        );
        refused("mod", "malformed comparison: mod");
        refused("mod(x", "malformed comparison: mod(x; got mod(\"\")  \"\"");
        refused("mod( \"a\" ) > \"0\"", "malformed comparison: mod( \"a\" ) > \"0\"; got mod(\"a\")  \"\"");
        refused("mod(\"a\") > 0", "malformed comparison: mod(\"a\") > 0; got mod(\"a\") > \"\"");
        refused("x(\"a\") > \"0\"", "malformed comparison: x(\"a\") > \"0\" (unknown target x)");
        refused("mod(\"a\") > \"z\"", "invalid txn compare request: mod(\"a\") > \"z\"");
    }
}
