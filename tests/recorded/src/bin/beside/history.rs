//! Generates the steps of a random history from a seed and from the reference server's responses so far.
//!
//! Servers deliver watch events and remove compacted revisions asynchronously. A request that could observe the timing
//! of that work is preceded by a step that waits for it, such as [`QUIESCE`].

use crate::pair::QUIESCE;
use crate::request::Generator;
use crate::users;
use prost_reflect::{DynamicMessage, prost::Message};
use recorded::schema::Schema;
use std::collections::VecDeque;
use std::ops::Range;

#[derive(Clone, Copy)]
enum Kind {
    Call(&'static str),
    /// A call with some bytes of its request changed.
    Broken(&'static str),
    KeepAlive,
    Watch,
    Cancel,
    Progress,
    DropStream,
    Compact,
    Hash,
    Alarm,
    /// Writes more keys than the server reads in one batch.
    Many,
    /// Writes values whose events do not fit into one watch response, or one value above the request size limit.
    Large,
    /// Deeply nested transactions.
    Deep,
    /// A phase with authentication enabled.
    Users,
    Restart,
}

/// The relative weight of each kind of step.
const KINDS: &[(u64, Kind)] = &[
    (2900, Kind::Call("KV/Put")),
    (2200, Kind::Call("KV/Range")),
    (2100, Kind::Call("KV/Txn")),
    (600, Kind::Call("KV/DeleteRange")),
    (400, Kind::Call("KV/RangeStream")),
    (350, Kind::Call("Lease/LeaseGrant")),
    (150, Kind::Call("Lease/LeaseRevoke")),
    (250, Kind::Call("Lease/LeaseTimeToLive")),
    (60, Kind::Call("Lease/LeaseLeases")),
    (150, Kind::KeepAlive),
    (300, Kind::Watch),
    (25, Kind::Cancel),
    (20, Kind::Progress),
    (10, Kind::DropStream),
    (25, Kind::Compact),
    (25, Kind::Hash),
    (15, Kind::Alarm),
    (5, Kind::Many),
    (10, Kind::Large),
    (10, Kind::Deep),
    (4, Kind::Users),
    (4, Kind::Restart),
    (60, Kind::Broken("KV/Range")),
    (40, Kind::Broken("KV/Put")),
    (60, Kind::Broken("KV/Txn")),
    (30, Kind::Call("Cluster/MemberList")),
    (10, Kind::Call("Cluster/MemberRemove")),
    (10, Kind::Call("Cluster/MemberPromote")),
    (30, Kind::Call("Maintenance/Status")),
    (10, Kind::Call("Maintenance/Hash")),
    (2, Kind::Call("Maintenance/Defragment")),
    (2, Kind::Call("Maintenance/Snapshot")),
    (10, Kind::Call("Maintenance/MoveLeader")),
    (10, Kind::Call("Health/Check")),
];
const STREAMS: u64 = 3;
/// The number of random choices from [`KINDS`] after which an alarm is deactivated.
const ALARM_STEPS: u64 = 12;
/// Enough keys for ten transactions with the maximum number of puts.
const MANY_KEYS: Range<u32> = 0..1280;
const KEYS_PER_TXN: usize = 128;
/// Pairs of a weight and a value size in bytes. Three values of 400 KB fit into one request, 1.6 MB exceeds the request
/// limit, and 2.2 MB exceeds the gRPC message limit.
const LARGE_BYTES: &[(u64, u32)] = &[(8, 400_000), (1, 1_600_000), (1, 2_200_000)];
const DEPTH: Range<u64> = 5..25;
/// The final steps of every history: read the whole state, then watch a lease expire.
const CLOSING: [&str; 12] = [
    QUIESCE,
    "KV/Range key: '\\000' range_end: '\\000'",
    "Lease/LeaseLeases",
    "Maintenance/HashKV",
    "Lease/LeaseRevoke ID: 1",
    "Lease/LeaseGrant ID: 1 TTL: 1",
    "KV/Put key: 'a' lease: 1",
    "open end Watch/Watch",
    "send end create_request { key: 'a' prev_kv: true }",
    "recv end",
    "events end 1",
    QUIESCE,
];

pub struct History<'a> {
    schema: &'a Schema,
    generator: Generator,
    /// The number of steps until [`CLOSING`].
    left: usize,
    /// The number of leases granted with a server-chosen ID.
    auto_leases: u32,
    /// Steps that were generated but not yet returned.
    planned: VecDeque<String>,
    /// False if the last step was [`QUIESCE`], so that repeating it is unnecessary.
    needs_quiesce: bool,
    /// While an alarm is active: how much of [`ALARM_STEPS`] is left, and the request that deactivates the alarm.
    alarm: Option<(u64, String)>,
}

impl<'a> History<'a> {
    pub fn new(schema: &'a Schema, seed: u64, steps: usize) -> History<'a> {
        let generator = Generator::new(seed);
        let mut history = History {
            schema,
            generator,
            left: steps,
            auto_leases: 0,
            planned: VecDeque::new(),
            needs_quiesce: false,
            alarm: None,
        };
        history.open_streams();
        history
    }

    fn open_streams(&mut self) {
        self.planned.push_back("open k Lease/LeaseKeepAlive".into());
        self.open_watch_streams();
    }

    fn open_watch_streams(&mut self) {
        self.planned.extend((0..STREAMS).map(|number| format!("open w{number} Watch/Watch")));
    }

    /// Tracks the current and compacted revisions from the reference's response to a step.
    pub fn observe(&mut self, command: &str, response: &str) {
        let number = |text: &str| {
            let digits = text.trim_start().split(|c: char| !c.is_ascii_digit()).next()?;
            digits.parse::<i64>().ok()
        };
        // The first `revision:` in the text belongs to the header.
        if let Some(revision) = response.split_once("revision:").and_then(|(_, rest)| number(rest)) {
            self.generator.revision = revision;
            if let Some((_, compacted)) = command.split_once("KV/Compact revision:") {
                self.generator.compacted = number(compacted).unwrap_or(0);
            }
        }
    }

    pub fn step(&mut self) -> Option<String> {
        self.left = self.left.saturating_sub(1);
        if self.left == 1 {
            self.close();
        }
        while self.planned.is_empty() && self.left > 0 {
            self.plan();
        }
        let step = self.planned.pop_front();
        self.needs_quiesce = step.as_deref() != Some(QUIESCE);
        step
    }

    fn close(&mut self) {
        self.left = 0;
        self.planned.extend(self.alarm.take().map(|(_, request)| request));
        self.settle_compaction();
        self.planned.extend(CLOSING.map(str::to_owned));
    }

    fn plan(&mut self) {
        if let Some((left, request)) = self.alarm.take() {
            if left == 0 {
                return self.planned.push_back(request);
            }
            self.alarm = Some((left - 1, request));
        }
        match *self.generator.rng.weighted(KINDS) {
            Kind::Call(name) => {
                let request = self.request(name);
                self.planned.push_back(request);
            }
            Kind::Broken(name) => self.broken(name),
            Kind::KeepAlive => {
                let lease = self.generator.lease();
                self.planned.extend([format!("send k ID: {lease}"), "recv k".into()]);
            }
            Kind::Watch => self.watch(),
            Kind::Cancel => {
                self.quiesce();
                let stream = self.stream();
                let id = self.generator.rng.below(6);
                self.planned.push_back(format!("send {stream} cancel_request {{ watch_id: {id} }}"));
                // A cancel may get no response, so detect its completion by the response to an invalid create request.
                self.planned.push_back(format!("send {stream} create_request {{ start_revision: -1 }}"));
            }
            Kind::Progress => {
                self.quiesce();
                let stream = self.stream();
                self.planned.extend([format!("send {stream} progress_request {{}}"), QUIESCE.into()]);
            }
            Kind::DropStream => {
                let stream = self.stream();
                self.planned.extend([format!("drop {stream}"), format!("open {stream} Watch/Watch")]);
            }
            Kind::Compact => {
                self.quiesce();
                let revision = self.generator.revision();
                let physical = self.generator.rng.permille(500);
                self.planned.push_back(format!("KV/Compact revision: {revision} physical: {physical}"));
            }
            Kind::Hash => {
                self.settle_compaction();
                let revision = if self.generator.rng.permille(500) { 0 } else { self.generator.revision() };
                self.planned.push_back(format!("Maintenance/HashKV revision: {revision}"));
            }
            Kind::Alarm => self.raise_alarm(),
            Kind::Many => self.many(),
            Kind::Large => self.large(),
            Kind::Deep => {
                let innermost = self.request("KV/Txn");
                let innermost = innermost.split_once(' ').map_or("", |(_, text)| text);
                let depth = DEPTH.start + self.generator.rng.below(DEPTH.end - DEPTH.start);
                let text = (0..depth)
                    .fold(innermost.to_owned(), |text, _| format!("success {{ request_txn {{ {text} }} }}"));
                self.planned.push_back(format!("KV/Txn {text}"));
            }
            Kind::Users => self.users(),
            Kind::Restart => {
                self.settle_compaction();
                self.quiesce();
                self.planned.push_back((*self.generator.rng.pick(&["restart", "kill"])).into());
                self.open_streams();
            }
        }
    }

    fn users(&mut self) {
        let schema = self.schema;
        let auto_leases = &mut self.auto_leases;
        let steps = users::phase(&mut self.generator, |generator, name| {
            request(schema, generator, auto_leases, name)
        });
        // Quorate ends a watch that has lost its permission, and Go etcd does not.
        self.planned.extend((0..STREAMS).map(|number| format!("drop w{number}")));
        self.planned.extend(steps);
        self.open_watch_streams();
    }

    fn request(&mut self, name: &str) -> String {
        request(self.schema, &mut self.generator, &mut self.auto_leases, name)
    }

    fn stream(&mut self) -> String {
        format!("w{}", self.generator.rng.below(STREAMS))
    }

    fn quiesce(&mut self) {
        if self.needs_quiesce {
            self.planned.push_back(QUIESCE.into());
        }
    }

    /// Plans a step that waits for the last compaction to finish. The step requests the same compaction again, with
    /// `physical` set. The server rejects that request, but responds only after the first compaction has finished.
    fn settle_compaction(&mut self) {
        let compacted = self.generator.compacted;
        if compacted > 0 {
            self.planned.push_back(format!("KV/Compact revision: {compacted} physical: true"));
        }
    }

    fn watch(&mut self) {
        let method = self.schema.method("Watch/Watch").expect("it is there");
        let create = method.request.get_field_by_name("create_request").expect("a field of it");
        let create = create.kind().as_message().expect("a message").clone();
        let message = self.generator.message(&create).to_text_format();
        let stream = self.stream();
        self.planned.push_back(format!("send {stream} create_request {{ {message} }}"));
    }

    fn raise_alarm(&mut self) {
        if self.alarm.is_none() {
            let kind = *self.generator.rng.pick(&["NOSPACE", "NOSPACE", "CORRUPT", "NONE"]);
            let member = self.generator.rng.below(2);
            let request =
                |action: &str| format!("Maintenance/Alarm action: {action} memberID: {member} alarm: {kind}");
            self.planned.extend([request("ACTIVATE"), "Maintenance/Alarm".into()]);
            self.alarm = Some((ALARM_STEPS, request("DEACTIVATE")));
        }
    }

    fn many(&mut self) {
        let keys: Vec<u32> = MANY_KEYS.collect();
        let lease = self.generator.rng.below(2);
        for keys in keys.chunks(KEYS_PER_TXN) {
            let put = |key| {
                format!(" success {{ request_put {{ key: 'm/{key:04}' value: '{key}' lease: {lease} }} }}")
            };
            self.planned.push_back(format!("KV/Txn{}", keys.iter().map(put).collect::<String>()));
        }
    }

    /// Plans a transaction that puts three large values. For a watcher with `prev_kv`, the three events do not fit into
    /// one response. If the chosen size exceeds the request limit, the transaction puts only one value.
    fn large(&mut self) {
        let bytes = *self.generator.rng.weighted(LARGE_BYTES);
        let put = |key| format!(" success {{ request_put {{ key: 'l/{key}' value: '$pad{{{bytes}}}' }} }}");
        let puts: String = if bytes > LARGE_BYTES[0].1 { put(0) } else { (0..3).map(put).collect() };
        self.planned.push_back(format!("KV/Txn{puts}"));
    }

    fn broken(&mut self, name: &str) {
        let method = self.schema.method(name).expect("a method of the table");
        let mut bytes = self.generator.message(&method.request).encode_to_vec();
        bytes.push(0);
        for _ in 0..=self.generator.rng.below(2) {
            let at = usize::try_from(self.generator.rng.below(bytes.len() as u64)).expect("an index");
            bytes[at] = self.generator.rng.number().to_le_bytes()[0];
        }
        // Do not send a field with the wrong wire type: Go skips it as unknown, whereas Quorate rejects the request.
        let decoded = DynamicMessage::decode(method.request.clone(), &bytes[..]);
        if decoded.is_err_and(|e| e.to_string().contains("invalid wire type:")) {
            return;
        }
        let digits: String = bytes.iter().map(|byte| format!("{byte:02x}")).collect();
        self.planned.push_back(format!("raw {} {digits}", method.path));
    }
}

/// Generates a step that calls method `name`. `auto_leases` counts the leases with a server-chosen ID.
fn request(schema: &Schema, generator: &mut Generator, auto_leases: &mut u32, name: &str) -> String {
    let method = schema.method(name).expect("a method of the table");
    let mut message = generator.message(&method.request);
    match name {
        // Avoid a sort target without an order, for which Go etcd skips or repeats keys: it sorts each chunk, and
        // starts the next chunk after the last key of the sorted one.
        "KV/RangeStream" if !message.has_field_by_name("sort_order") => {
            message.clear_field_by_name("sort_target")
        }
        // Each server chooses a different lease ID. Store the ID with `let`, so that it is masked in later responses.
        "Lease/LeaseGrant" if !message.has_field_by_name("ID") => {
            *auto_leases += 1;
            return format!("let MADE{auto_leases:04} ID {name} {}", message.to_text_format());
        }
        _ => {}
    }
    format!("{name} {}", message.to_text_format()).trim_end().to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn steps(schema: &Schema, seed: u64) -> Vec<String> {
        let mut history = History::new(schema, seed, 500);
        std::iter::from_fn(|| history.step()).collect()
    }

    #[test]
    fn a_seed_decides_the_steps() {
        let schema = Schema::load();
        assert_eq!(steps(&schema, 1), steps(&schema, 1));
        assert_ne!(steps(&schema, 1), steps(&schema, 2));
    }
}
