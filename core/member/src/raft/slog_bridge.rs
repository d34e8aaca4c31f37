//! Forwards the raft crate's log records to the `log` facade, with etcd's logger name (`raft`) and wording.
//!
//! Each line begins with the member's ID, and IDs are in hex. A message that is not in [`TRANSLATIONS`] keeps its text.
//! Any of the record's values that do not appear in that text are appended as `name=value`.

use slog::{Drain, Logger, OwnedKVList, Record};
use std::{collections::BTreeMap, fmt::Write};

/// Maps a substring of the raft crate's message to etcd's lines. `{name}` inserts a value of the record unchanged,
/// `{name:x}` as an ID, `{name:m}` as a message type, `{name:p}` as peers, and `{name:c}` as a configuration.
/// `{name:v}` inserts the word "rejection" if the value is false.
const TRANSLATIONS: &[(&str, &[&str])] = &[
    (
        "newRaft",
        &["newRaft {raft_id:x} [peers: [{peers:p}], term: {term}, commit: {commit}, applied: {applied}, \
           lastindex: {last index}, lastterm: {last term}]"],
    ),
    ("switched to configuration", &["{raft_id:x} switched to configuration {config:c}"]),
    ("starting a new election", &["{raft_id:x} is starting a new election at term {term}"]),
    (
        "broadcasting vote request",
        &[
            "{raft_id:x} [logterm: {log_term}, index: {log_index}] sent {type:m} request to {to:p} at term {term}",
        ],
    ),
    (
        "received votes response",
        &[
            "{raft_id:x} received {type:m} {vote:v}from {from:x} at term {term}",
            "{raft_id:x} has received {approvals} {type:m} votes and {rejections} vote rejections",
        ],
    ),
    (
        "ignored vote from",
        &[
            "{raft_id:x} [logterm: {log_term}, index: {log_index}, vote: {vote:x}] ignored {msg type:m} from {from:x} \
           [logterm: {msg_term}, index: {msg_index}] at term {term}: lease is not expired (remaining ticks: \
           {remaining ticks})",
        ],
    ),
    (
        "cast vote for",
        &[
            "{raft_id:x} [logterm: {log_term}, index: {log_index}, vote: {vote:x}] cast {msg type:m} for {from:x} \
           [logterm: {msg_term}, index: {msg_index}] at term {term}",
        ],
    ),
    (
        "rejected vote from",
        &[
            "{raft_id:x} [logterm: {log_term}, index: {log_index}, vote: {vote:x}] rejected {msg type:m} from {from:x} \
           [logterm: {msg_term}, index: {msg_index}] at term {term}",
        ],
    ),
    (
        "received a message with higher term",
        &[
            "{raft_id:x} [term: {term}] received a {msg type:m} message with higher term from {from:x} [term: \
           {message_term}]",
        ],
    ),
    (
        "ignored a message with lower term",
        &[
            "{raft_id:x} [term: {term}] ignored a {msg type:m} message with lower term from {from:x} [term: {msg term}]",
        ],
    ),
    ("sent MsgTimeoutNow to", &["{raft_id:x} sent MsgTimeoutNow to {from:x} after received MsgAppResp"]),
    (
        "is in progress, ignores request",
        &[
            "{raft_id:x} [term {term}] transfer leadership to {lead_transferee:x} is in progress, ignores request to \
           same node {lead_transferee:x}",
        ],
    ),
    (
        "abort previous transferring",
        &["{raft_id:x} [term {term}] abort previous transferring leadership to {last_lead_transferee:x}"],
    ),
    (
        "starts to transfer",
        &["{raft_id:x} [term {term}] starts to transfer leadership to {lead_transferee:x}"],
    ),
    (
        "sends MsgTimeoutNow to",
        &[
            "{raft_id:x} sends MsgTimeoutNow to {lead_transferee:x} immediately as {lead_transferee:x} already has \
           up-to-date log",
        ],
    ),
    (
        "received MsgTimeoutNow from",
        &[
            "{raft_id:x} [term {term}] received MsgTimeoutNow from {from:x} and starts an election to get leadership.",
        ],
    ),
    (
        "] restored snapshot [",
        &[
            "{raft_id:x} [commit: {commit}] restored snapshot [index: {snapshot_index}, term: {snapshot_term}]",
        ],
    ),
    (
        "restored snapshot",
        &[
            "{raft_id:x} [commit: {commit}, lastindex: {last_index}, lastterm: {last_term}] restored snapshot [index: \
           {snapshot_index}, term: {snapshot_term}]",
        ],
    ),
    (
        "fast-forwarded commit to snapshot",
        &[
            "{raft_id:x} [commit: {commit}, lastindex: {last_index}, lastterm: {last_term}] fast-forwarded commit to \
           snapshot [index: {snapshot_index}, term: {snapshot_term}]",
        ],
    ),
];

struct Bridge;

impl Drain for Bridge {
    type Ok = ();
    type Err = slog::Never;

    fn log(&self, record: &Record<'_>, values: &OwnedKVList) -> Result<(), slog::Never> {
        let level = match record.level() {
            slog::Level::Critical | slog::Level::Error => log::Level::Error,
            slog::Level::Warning => log::Level::Warn,
            slog::Level::Info => log::Level::Info,
            slog::Level::Debug => log::Level::Debug,
            slog::Level::Trace => log::Level::Trace,
        };
        if !log::log_enabled!(target: "raft", level) {
            return Ok(());
        }

        let mut found = Values::default();
        // Collecting the values cannot fail.
        let _ = slog::KV::serialize(&record.kv(), record, &mut found);
        let _ = slog::KV::serialize(values, record, &mut found);
        for line in lines(&record.msg().to_string(), &found) {
            log::log!(target: "raft", level, "{line}");
        }
        Ok(())
    }
}

/// A record's values by name. A duplicate name keeps its first, most specific value.
#[derive(Default)]
struct Values(BTreeMap<&'static str, String>);

impl slog::Serializer for Values {
    fn emit_arguments(&mut self, key: slog::Key, value: &std::fmt::Arguments<'_>) -> slog::Result {
        self.0.entry(key).or_insert_with(|| value.to_string());
        Ok(())
    }
}

fn lines(text: &str, values: &Values) -> Vec<String> {
    let known = TRANSLATIONS.iter().find(|(part, _)| text.contains(part));
    let filled = known.and_then(|(_, lines)| lines.iter().map(|line| fill(line, values)).collect());
    filled.unwrap_or_else(|| vec![untranslated(text, values)])
}

/// Fills in the placeholders of a template from [`TRANSLATIONS`]. Returns `None` if a value is missing.
fn fill(template: &str, Values(values): &Values) -> Option<String> {
    let mut parts = template.split('{');
    let mut line = parts.next()?.to_owned();
    for part in parts {
        let (place, after) = part.split_once('}')?;
        let (name, form) = place.split_once(':').unwrap_or((place, ""));
        let value = values.get(name)?;

        match form {
            "x" => line.push_str(&hex(value)),
            "m" => line.push_str(&message(value)),
            "p" => line.push_str(&numbers(value).join(",")),
            "c" => line.push_str(&configuration(value)),
            "v" if value == "false" => line.push_str("rejection "),
            "v" => {}
            _ => line.push_str(value),
        }
        line.push_str(after);
    }
    Some(line)
}

fn untranslated(text: &str, Values(values): &Values) -> String {
    let mut line = values.get("raft_id").map_or_else(String::new, |id| hex(id) + " ") + text;
    for (name, value) in values.iter().filter(|(name, value)| **name != "raft_id" && !text.contains(*value)) {
        write!(line, " {name}={value}").expect("writing to a String cannot fail");
    }
    line
}

fn hex(id: &str) -> String {
    id.parse::<u64>().map_or_else(|_| id.to_owned(), notation::hex)
}

/// Returns etcd's name for a message type.
fn message(kind: &str) -> String {
    let kind = kind.replace("MsgRequest", "Msg").replace("Response", "Resp");
    kind.replace("MsgAppend", "MsgApp").replace("MsgPropose", "MsgProp").replace("Snapshot", "Snap")
}

/// Extracts all decimal numbers from `text` and formats each as a hex member ID.
fn numbers(text: &str) -> Vec<String> {
    text.split(|c: char| !c.is_ascii_digit()).filter(|digits| !digits.is_empty()).map(hex).collect()
}

/// Converts the raft crate's `Debug` output of a configuration to etcd's format: `voters=(1 2) learners=(3)`.
fn configuration(debug: &str) -> String {
    let (voters, learners) = debug.split_once("learners: ").unwrap_or((debug, ""));
    let learners = numbers(learners.split_once('}').map_or("", |(set, _)| set));
    let mut text = format!("voters=({})", numbers(voters).join(" "));
    if !learners.is_empty() {
        write!(text, " learners=({})", learners.join(" ")).expect("writing to a String cannot fail");
    }
    text
}

pub fn logger() -> Logger {
    Logger::root(Bridge, slog::o!())
}

#[cfg(test)]
mod tests {
    use super::*;
    use units::{Index, Term};

    #[test]
    fn known_lines_have_etcds_words() {
        let values = |pairs: &[(&'static str, &str)]| {
            Values(pairs.iter().map(|(name, value)| (*name, (*value).to_owned())).collect())
        };
        let found = values(&[
            ("raft_id", "255"),
            ("vote", "false"),
            ("from", "16"),
            ("approvals", "1"),
            ("rejections", "1"),
            ("type", "MsgRequestPreVoteResponse"),
            ("term", "7"),
        ]);
        assert_eq!(
            lines("received votes response", &found),
            [
                "ff received MsgPreVoteResp rejection from 10 at term 7",
                "ff has received 1 MsgPreVoteResp votes and 1 vote rejections",
            ]
        );
        let found = values(&[("raft_id", "255"), ("term", "7")]);
        assert_eq!(lines("became follower at term 7", &found), ["ff became follower at term 7"]);
        let found = values(&[
            ("raft_id", "255"),
            ("vote", "true"),
            ("from", "16"),
            ("approvals", "2"),
            ("rejections", "0"),
            ("type", "MsgRequestVoteResponse"),
            ("term", "7"),
        ]);
        assert_eq!(lines("received votes response", &found)[0], "ff received MsgVoteResp from 10 at term 7");
        let found = values(&[("raft_id", "255"), ("config", "{10, 11}")]);
        assert_eq!(lines("switched to configuration", &found), ["ff switched to configuration voters=(a b)"]);
        let found = values(&[
            ("raft_id", "255"),
            ("log_term", "1"),
            ("log_index", "2"),
            ("type", "MsgRequestVote"),
            ("to", "[16, 17]"),
            ("term", "7"),
        ]);
        assert_eq!(
            lines("broadcasting vote request", &found),
            ["ff [logterm: 1, index: 2] sent MsgVote request to 10,11 at term 7"]
        );
        let found = values(&[("raft_id", "255"), ("error", "bad")]);
        assert_eq!(lines("invalid confchange", &found), ["ff invalid confchange error=bad"]);
    }

    /// Takes the text from a real configuration of the raft crate, so that the test fails if the crate's `Debug` format changes.
    #[test]
    fn configurations_are_lists_of_ids() {
        let state =
            raft::eraftpb::ConfState { voters: vec![10, 11], learners: vec![12], ..Default::default() };
        let window = super::super::log_window::LogWindow::new(
            Index::ZERO,
            Term::ZERO,
            &Default::default(),
            &super::super::convert::conf_state_out(&state),
            Vec::new(),
        );
        let config = raft::Config { id: 10, ..Default::default() };
        let node = raft::RawNode::new(&config, window, &Logger::root(slog::Discard, slog::o!())).unwrap();
        let shown = format!("{:?}", node.raft.prs().conf());
        let text = configuration(&shown);
        assert!(
            text == "voters=(a b) learners=(c)" || text == "voters=(b a) learners=(c)",
            "{text} of {shown}"
        );
    }
}
