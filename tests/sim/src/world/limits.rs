//! The promises of the limits on key prefixes, under writers that run away, compactions, changes of rules and faults.
//!
//! - Each member's counts equal a recount of its rows.
//! - No prefix exceeds its limit by more than a quarter, plus one write for each member but one.
//! - A prefix with room is never refused, and a full one takes writes again after a deletion and a compaction.

use super::World;
use crate::{
    report::{Count, Measure},
    rpc::Request,
    schedule::{MS, SECOND},
    simulation::{Simulation, fault::effects},
};
use messages::limits::{REVISION_BYTES, RULES, Rule};
use mvcc::KeyValueRef;
use proto::{
    etcdserverpb::{self as pb, request_op},
    keys::prefix_range_end,
};
use state::State;
use std::{cmp::Reverse, collections::BTreeMap};
use units::Time;

/// The rules that stay through a run, each with its limit as a multiple of the run's unit, and the end of its value.
const FIXED_RULES: [(&str, u64, &str); 5] =
    [("a/*/", 1, ""), ("a/large/", 2, ""), ("b/", 2, ""), ("b/in", 1, ""), ("a/*/locks/", 1, " separate")];
/// The prefixes that those rules limit, each with the same multiple.
const BOUNDED: [(&str, u64); 6] =
    [("a/0/", 1), ("a/1/", 1), ("a/large/", 2), ("b/", 2), ("b/in", 1), (LOCKS, 1)];
/// The only flooded folder that the fixed rules make separate.
const LOCKS: &str = "a/0/locks/";
/// The rules that come and go during a run, so that the members count while others write. Those under `c/` are separate
/// at times.
const PASSING_RULES: [&str; 8] = ["a/", "b/*/", "*/", "*/d/", "c/", "c/*/", "c/d/", "c/*/e/"];
/// The folders into which the writers run away. Their keys are deleted on purpose, so they have names that the ledger of
/// writes ignores.
const FLOODED: [&str; 9] =
    ["a/0/", LOCKS, "a/1/", "a/large/", "b/inner/", "b/other/", "c/", "c/d/", "c/d/e/"];
/// A folder under the wildcard that stays far below its limit.
const QUIET: &str = "a/quiet/";
/// The most puts in one branch of a transaction.
const BRANCH_PUTS_MAX: u64 = 3;
/// No key of a writer is longer.
const KEY_BYTES_MAX: u64 = 20;

struct Flood {
    unit_bytes: u64,
    value_bytes_max: u64,
    /// The numbers of the writes to [`QUIET`].
    quiet_writes: Vec<u64>,
}

/// A row of a member's database that is no tombstone.
struct Row {
    key: Vec<u8>,
    bytes: u64,
    /// False for a version that a compaction has dropped but not yet removed.
    is_held: bool,
}

fn rows(state: &mut State) -> Result<Vec<Row>, backend::Error> {
    let mut cursor = state.view().rows(0, 0)?;
    let compacted = state.mvcc().compact_revision();
    let mut rows = Vec::new();
    while let Some((at, row)) = cursor.next()? {
        let KeyValueRef { key, value, .. } = KeyValueRef::decode(&row)?;
        let is_held = at.main > compacted || state.mvcc().row(key, compacted) == Some(at.into());
        if !at.tombstone && !key.starts_with(RULES) {
            rows.push(Row {
                key: key.to_vec(),
                bytes: REVISION_BYTES + (key.len() + value.len()) as u64,
                is_held,
            });
        }
    }
    Ok(rows)
}

/// Returns the prefix of `key` that a rule matches.
fn matched<'k>(rule: &str, key: &'k str) -> Option<&'k str> {
    let Some((base, tail)) = rule.split_once("*/") else {
        return key.starts_with(rule).then(|| &key[..rule.len()]);
    };
    let rest = key.strip_prefix(base)?.split_once('/')?.1.strip_prefix(tail)?;
    Some(&key[..key.len() - rest.len()])
}

/// Sums the rows for each prefix and folder whose rule the member has counted, without the product's table. The prefixes
/// of `rules` are not quoted.
fn recount(rows: &[Row], rules: &[Rule]) -> BTreeMap<String, u64> {
    let plain = rules.iter().filter(|rule| rule.is_counted && !rule.prefix.contains('*'));
    let mut sums: BTreeMap<_, _> = plain.map(|rule| (rule.prefix.clone(), 0)).collect();
    for row in rows {
        let key = String::from_utf8_lossy(&row.key);
        let mut matches: Vec<_> =
            rules.iter().filter_map(|rule| Some((matched(&rule.prefix, &key)?, rule))).collect();
        // The innermost prefix comes first, and for each prefix the rule that sets its limit.
        matches.sort_by_key(|(prefix, rule)| (Reverse(prefix.len()), rule.prefix.find('*')));
        for same in matches.chunk_by(|a, b| a.0 == b.0) {
            if let (prefix, Rule { is_counted: true, .. }) = same[0] {
                *sums.entry(prefix.to_owned()).or_default() += row.bytes;
            }
            if same.iter().any(|(_, rule)| rule.is_separate) {
                break;
            }
        }
    }
    sums
}

fn put(key: String, value: Vec<u8>) -> pb::PutRequest {
    pb::PutRequest { key: key.into(), value: value.into(), ..Default::default() }
}

fn delete(prefix: &str) -> Request {
    let range_end = prefix_range_end(prefix.as_bytes()).into();
    Request::DeleteRange(pb::DeleteRangeRequest { key: prefix.to_owned().into(), range_end, prev_kv: false })
}

fn rule_key(prefix: &str) -> String {
    format!("{}{prefix}", String::from_utf8_lossy(RULES))
}

impl World {
    pub(super) fn run_under_limits(&mut self) {
        self.found_with_ledger();
        // No member has that bug, so no entry needs to be searched for it.
        self.ledger().is_bug_mended = true;

        let unit_bytes = self.env.draw.between(16, 48) << 10;
        let value_bytes_max = unit_bytes / *self.env.draw.pick(&[20, 60, 200]);
        let mut flood = Flood { unit_bytes, value_bytes_max, quiet_writes: Vec::new() };
        let played = self
            .set_limits(&flood)
            .and_then(|()| self.flood(&mut flood))
            .and_then(|()| self.clean_up(&flood));
        if let Err(violation) = played {
            self.env.fail(violation);
        }
    }

    /// Writes a few keys, so that there is something to count. Then does what `quorate limit set` does.
    fn set_limits(&mut self, flood: &Flood) -> Result<(), String> {
        for folder in FLOODED {
            let slot = self.any_machine();
            self.send_numbered(slot, |number| {
                Request::Put(put(format!("{folder}k{number}"), vec![b'x'; 10]))
            });
        }
        self.pass(300 * MS);

        self.until(30 * SECOND, |world| {
            let is_enforced = |slot| {
                let rules = world.env.member(slot).map(|member| member.state().limits().rule_counts());
                rules == Some([FIXED_RULES.len(), 0, 0])
            };
            if (0..world.hosts.len()).all(is_enforced) {
                return Ok(());
            }

            let leader = world.leader().ok_or("there is no leader")?;
            for (prefix, units, end) in FIXED_RULES {
                let size = format!("{}{end}", units * flood.unit_bytes).into();
                world.send_numbered(leader, |_| Request::Put(put(rule_key(prefix), size)));
            }
            world.pass(300 * MS);
            Err("a member does not enforce the rules".into())
        })
    }

    fn send_numbered(&mut self, slot: usize, build: impl FnOnce(u64) -> Request) {
        if self.serves(slot) && self.env.machines[slot].paused_until <= self.env.now {
            let request = build(self.calls_made + 1);
            self.write_numbered(slot, |_| request);
        }
    }

    fn flood(&mut self, flood: &mut Flood) -> Result<(), String> {
        let compaction_percent = *self.env.draw.pick(&[0, 0, 2, 10]);
        let end = self.env.now + self.plan.common.duration;
        let mut strike_at = self.env.now;
        while self.env.now < end && !self.env.is_over() {
            if self.env.now >= strike_at {
                self.disturb_flood();
                strike_at = self.env.later(50 * MS, 2 * SECOND);
            }

            // A burst to one folder through all members is the hardest case for the bound.
            let folder = *self.env.draw.pick(&FLOODED);
            for _ in 0..*self.env.draw.pick(&[1, 3, 10, 60]) {
                self.run_away(folder, flood);
            }
            if self.env.draw.percent(compaction_percent) {
                self.compact();
            }
            if self.env.draw.percent(10) {
                self.change_passing_rule();
            }
            if self.env.draw.percent(20) && flood.quiet_writes.len() < 30 {
                let slot = self.any_machine();
                self.send_numbered(slot, |number| {
                    flood.quiet_writes.push(number);
                    Request::Put(put(format!("{QUIET}{number}"), Vec::new()))
                });
            }

            let pause = self.env.draw.between(MS, 200 * MS);
            self.pass(pause);
            let slot = self.any_machine();
            self.check_limits(slot, flood)?;
        }
        Ok(())
    }

    fn disturb_flood(&mut self) {
        let slot = self.any_machine();
        match self.env.draw.try_pick(&self.plan.common.faults).copied() {
            Some(fault) if self.env.draw.percent(80) => {
                self.env.count_fault(fault, slot);
                effects::strike(self, fault, slot, Some(2 * SECOND));
            }
            _ => self.move_leader_to(slot),
        }
    }

    fn run_away(&mut self, folder: &str, flood: &Flood) {
        let mut draw = self.env.draw.fork();
        let slot = self.any_machine();
        let mut any_put =
            |key: u64| put(format!("{folder}k{key}"), vec![b'x'; draw.below(flood.value_bytes_max) as usize]);
        let kind = self.env.draw.below(100);
        let branch_puts = [(); 2].map(|()| self.env.draw.between(0, BRANCH_PUTS_MAX));

        self.send_numbered(slot, |number| match kind {
            0..40 => Request::Put(any_put(number)),
            40..70 => Request::Put(any_put(0)),
            70..80 => {
                Request::Put(pb::PutRequest { ignore_value: true, ..put(format!("{folder}k0"), Vec::new()) })
            }
            80..99 => {
                let [success, failure] = branch_puts.map(|puts| {
                    let puts = (0..puts).map(|n| request_op::Request::RequestPut(any_put(n * number)));
                    puts.map(|request| pb::RequestOp { request: Some(request) }).collect()
                });
                // This is true if the overwritten key does not exist.
                let compare = vec![pb::Compare { key: format!("{folder}k0").into(), ..Default::default() }];
                Request::Txn(pb::TxnRequest { compare, success, failure })
            }
            _ => delete(folder),
        });
    }

    fn change_passing_rule(&mut self) {
        let prefix = *self.env.draw.pick(&PASSING_RULES);
        let key = rule_key(prefix);
        let value =
            if prefix.starts_with("c/") && self.env.draw.percent(50) { "1GiB separate" } else { "1GiB" };
        let request = match self.env.draw.percent(60) {
            true => Request::Put(put(key, value.into())),
            false => Request::DeleteRange(pb::DeleteRangeRequest { key: key.into(), ..Default::default() }),
        };
        let slot = self.any_machine();
        self.send_numbered(slot, |_| request);
    }

    fn check_limits(&mut self, slot: usize, flood: &Flood) -> Result<(), String> {
        let refused = &self.ledger().refused_by_limit;
        if let Some(number) = flood.quiet_writes.iter().find(|number| refused.contains(number)) {
            return Err(format!("the write {number} is refused, although its prefix has room"));
        }

        let members = self.hosts.len() as u64;
        let Some(process) = &mut self.env.machines[slot].process else { return Ok(()) };
        let state = process.server.member_mut().state_mut();
        // A fault may have made the disk unreadable.
        let Ok(rows) = rows(state) else { return Ok(()) };

        let unquoted = |literal: &str| literal.trim_matches('"').to_owned();
        let rules = state.limits().rules(b"").into_iter();
        let rules: Vec<_> = rules.map(|rule| Rule { prefix: unquoted(&rule.prefix), ..rule }).collect();
        let (uses, _) = state.limits().fullest(b"", usize::MAX, Time::ZERO);
        // A folder that stores nothing is listed if it has had a write refused.
        let listed = uses.iter().filter(|row| row.used_bytes > 0 || row.prefix == row.rule);
        let counts: BTreeMap<String, u64> =
            listed.map(|row| (unquoted(&row.prefix), row.used_bytes)).collect();
        let expected = recount(&rows, &rules);
        if counts != expected {
            return Err(format!("m{slot} counts {counts:?}, but its rows add up to {expected:?}"));
        }
        self.env.count(Count::Recount);

        let write_bytes_max = BRANCH_PUTS_MAX * (REVISION_BYTES + KEY_BYTES_MAX + flood.value_bytes_max);
        for (prefix, units) in BOUNDED {
            let limit = units * flood.unit_bytes;
            let held: u64 = rows
                .iter()
                .filter(|row| row.is_held && row.key.starts_with(prefix.as_bytes()))
                .filter(|row| prefix == LOCKS || !row.key.starts_with(LOCKS.as_bytes()))
                .map(|row| row.bytes)
                .sum();
            self.env.report.measure(Measure::LimitPercent, held * 100 / limit);
            if held > limit + limit / 4 + (members - 1) * write_bytes_max {
                return Err(format!("m{slot} holds {held} bytes under {prefix}, whose limit is {limit}"));
            }
        }
        Ok(())
    }

    /// Ends all faults, and deletes the floods. Each member must then take new keys again.
    fn clean_up(&mut self, flood: &Flood) -> Result<(), String> {
        let refusals = self.ledger().refused_by_limit.len();
        self.env.report.add(Count::RefusedByLimit, refusals as u64);
        self.env.heal_links();
        self.pass(3 * SECOND);
        (0..self.hosts.len()).try_for_each(|slot| self.check_limits(slot, flood))?;

        for slot in 0..self.hosts.len() {
            let mut written = Vec::new();
            self.until(60 * SECOND, |world| {
                if written.iter().any(|number| world.ledger().is_acknowledged(*number)) {
                    return Ok(());
                }
                world.send_numbered(slot, |_| delete("a/0/"));
                world.pass(200 * MS);
                world.compact();
                world.pass(200 * MS);
                world.send_numbered(slot, |number| {
                    written.push(number);
                    Request::Put(put(format!("a/0/{number}"), Vec::new()))
                });
                world.pass(200 * MS);
                Err(format!("m{slot} takes no key in a folder that was emptied"))
            })?;
        }
        (0..self.hosts.len()).try_for_each(|slot| self.check_limits(slot, flood))
    }
}
