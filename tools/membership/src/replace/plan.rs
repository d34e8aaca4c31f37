//! Derives the remaining steps of a replacement from the member list, or refuses the replacement.
//!
//! If the old member is down, it is removed first, because the cluster refuses to add a member while one is down. This
//! costs no vote, since the old member's vote is already missing.
//!
//! If the old member is running, it is removed after its successor has caught up, but before the promotion. In this
//! order, a failure of the successor cannot lose the quorum. If the old member is the only voter, it is removed last.

use proto::etcdserverpb::Member;

/// The arguments of `member replace`.
#[derive(Clone)]
pub struct Options {
    /// Name or ID of the old member.
    pub target: String,
    /// The successor's peer URLs, sorted.
    pub urls: Vec<String>,
    /// The successor's name; if empty, the old member's name is reused.
    pub name: String,
    pub forced: bool,
}

/// The traces of interrupted commands for the same old member.
#[derive(Clone, Copy)]
pub struct Earlier<'a> {
    /// True if such a command has removed the old member, and the voters have not changed since.
    pub has_left_vacancy: bool,
    pub had_same_urls: bool,
    /// A learner that such a command has added at other URLs, and that has never started.
    pub mistake: Option<&'a Member>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    Remove(u64),
    Add,
    CatchUp,
    Promote,
}

/// Plans the replacement of `old` by `successor`. Either is `None` if it is not in the member list.
pub struct ReplacementPlanner<'a> {
    pub old: Option<&'a Member>,
    pub successor: Option<&'a Member>,
    options: &'a Options,
    members: &'a [Member],
    earlier: Earlier<'a>,
}

impl Options {
    fn shares_url_with(&self, member: &Member) -> bool {
        member.peer_ur_ls.iter().any(|url| self.urls.contains(url))
    }
}

impl<'a> ReplacementPlanner<'a> {
    pub fn find(
        options: &'a Options,
        members: &'a [Member],
        earlier: Earlier<'a>,
    ) -> Result<ReplacementPlanner<'a>, String> {
        let Options { target, urls, forced, .. } = options;
        let id = notation::parse_uint(target, 16, u64::MAX).ok();
        let is_named =
            |member: &&Member| Some(member.id) == id || member.name == *target && !member.is_learner;
        let mut named: Vec<&Member> = members.iter().filter(is_named).collect();

        // The member at the new URLs is the successor if it is a learner. In a resumed run, it may also be a voter,
        // promoted by the earlier run. But if only that voter matches `target`, it is taken as the old member.
        let is_successor =
            |member: &&Member| member.is_learner || earlier.had_same_urls && named != [*member];
        let successor = members.iter().find(|member| member.peer_ur_ls == *urls).filter(is_successor);
        named.retain(|member| Some(*member) != successor && Some(*member) != earlier.mistake);

        let resumed = earlier.has_left_vacancy || earlier.had_same_urls || earlier.mistake.is_some();
        let old = match named[..] {
            [] if successor.is_some() || resumed || *forced => None,
            [] => return Err(format!("no member has the ID or name {target}")),
            [old] => Some(old),
            _ => return Err(format!("several members have the name {target}; give the ID")),
        };

        let planner = ReplacementPlanner { old, successor, options, members, earlier };
        if successor.is_none() {
            members.iter().try_for_each(|member| planner.check_conflict_with(member))?;
        }
        Ok(planner)
    }

    fn check_conflict_with(&self, other: &Member) -> Result<(), String> {
        let id = other.id;
        if [self.old, self.earlier.mistake].contains(&Some(other)) {
            Ok(())
        } else if self.options.shares_url_with(other) {
            Err(format!("member {id:x} has the peer URLs {} already", other.peer_ur_ls.join(",")))
        } else if other.is_learner && !self.options.forced {
            Err(format!(
                "member {id:x} is a learner, and a cluster takes only one by default; run `etcdctl member remove {id:x}` or \
                 `etcdctl member promote {id:x}` first, or add --force if --max-learners allows another"
            ))
        } else if other.name == self.name() {
            Err(format!("member {id:x} has the name {} already; choose another with --name", other.name))
        } else {
            Ok(())
        }
    }

    /// The successor's name.
    pub fn name(&self) -> &'a str {
        let names = [&self.options.name].into_iter().chain(self.old.map(|old| &old.name));
        names.map(String::as_str).find(|name| !name.is_empty()).unwrap_or(&self.options.target)
    }

    /// Returns the remaining steps in order, or the reason for refusing the replacement. `running` tells whether the
    /// old member is running, and is `None` if that is unknown.
    pub fn steps(&self, running: Option<bool>) -> Result<Vec<Step>, String> {
        let mut steps = match self.successor {
            None => vec![Step::Add, Step::CatchUp, Step::Promote],
            Some(successor) if successor.is_learner => vec![Step::CatchUp, Step::Promote],
            Some(_) => Vec::new(),
        };
        if let Some(mistake) = self.earlier.mistake {
            steps.insert(0, Step::Remove(mistake.id));
        }
        let Some(old) = self.old else { return Ok(steps) };
        let target = &self.options.target;

        // A sole voter must be running, because the linearizable member list request has just succeeded.
        let is_sole_voter = self.members.iter().all(|member| member.is_learner || member == old);
        let running = match running {
            _ if is_sole_voter => true,
            Some(running) => running,
            None if self.options.forced => false,
            None => {
                return Err(format!(
                    "member {target} does not answer, and no other member's /metrics can be read to confirm that it is down; if you \
                     know that it is, add --force"
                ));
            }
        };

        let at = match running {
            false => 0,
            // The voter at the new URLs is the successor, which the interrupted run has promoted.
            true if self.earlier.had_same_urls && old.peer_ur_ls == self.options.urls => {
                return Ok(Vec::new());
            }
            true if self.options.shares_url_with(old) => {
                return Err(format!(
                    "member {target} is running at {}; stop it first, or give its replacement other peer URLs",
                    old.peer_ur_ls.join(",")
                ));
            }
            // The names must differ: `--initial-cluster` reads two members of the same name as one member with two
            // URLs.
            true if self.successor.is_none() && old.name == self.name() => {
                return Err(format!(
                    "member {target} is running; stop it first, or give its replacement another --name"
                ));
            }
            true if is_sole_voter => steps.len(),
            true => steps.len().saturating_sub(1),
        };
        steps.insert(at, Step::Remove(old.id));
        Ok(steps)
    }

    pub fn describe(&self, steps: &[Step]) -> String {
        let name = terminal::line(self.name());
        let urls = self.options.urls.join(",");
        if steps.is_empty() {
            return format!("The member at {urls} is a voting member: nothing is left to do");
        }

        let lines = (1..).zip(steps).map(|(number, step): (u32, _)| match step {
            Step::Remove(id) if self.old.is_none_or(|old| old.id != *id) => {
                format!("\n  {number}. remove the learner of the earlier command (ID {id:x})")
            }
            Step::Remove(id) => format!("\n  {number}. remove {} (ID {id:x})", self.options.target),
            Step::Add => format!("\n  {number}. add {name} at {urls}, as a learner"),
            Step::CatchUp => format!("\n  {number}. wait until you have started {name} and it has caught up"),
            Step::Promote => format!("\n  {number}. promote {name} to a voting member"),
        });
        format!("Plan:{}", lines.collect::<String>())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the planned steps, or the refusal, as text. Each of `members` is written `name@url`, with a trailing `?`
    /// for a learner; their IDs count from 1. `line` is `old-member url [options]`.
    fn plan(members: &str, line: &str, running: Option<bool>) -> String {
        let member = |(id, text): (u64, &str)| {
            let (name, url) = text.trim_end_matches('?').split_once('@').unwrap();
            Member {
                id,
                name: name.into(),
                peer_ur_ls: vec![url.into()],
                is_learner: text.ends_with('?'),
                ..Member::default()
            }
        };
        let members: Vec<Member> = (1..).zip(members.split(' ')).map(member).collect();
        let words: Vec<&str> = line.split(' ').collect();
        let name = words.iter().find_map(|word| word.strip_prefix("name=")).unwrap_or_default().into();
        let options = Options {
            target: words[0].into(),
            urls: vec![words[1].into()],
            name,
            forced: words.contains(&"force"),
        };
        let has_left_vacancy = words.contains(&"corrected");
        let mistake = members.iter().find(|member| has_left_vacancy && member.is_learner);
        let earlier = Earlier { has_left_vacancy, had_same_urls: words.contains(&"resumed"), mistake };
        let steps =
            ReplacementPlanner::find(&options, &members, earlier).and_then(|planner| planner.steps(running));
        steps.map_or_else(|cause| cause, |steps| format!("{steps:?}"))
    }

    #[test]
    fn each_state_has_its_steps_or_its_refusal() {
        let up = Some(true);
        let down = Some(false);
        let three = "a@A b@B c@C";
        for (members, line, running, expected) in [
            (three, "b B", down, "[Remove(2), Add, CatchUp, Promote]"),
            (three, "2 D force", None, "[Remove(2), Add, CatchUp, Promote]"),
            (three, "b D name=d", up, "[Add, CatchUp, Remove(2), Promote]"),
            ("a@A", "a D name=d", None, "[Add, CatchUp, Promote, Remove(1)]"),
            (three, "b B force", up, "member b is running at B"),
            (three, "b D", up, "member b is running;"),
            (three, "b D", None, "member b does not answer"),
            (three, "b C", down, "member 3 has the peer URLs"),
            (three, "b D name=c", down, "member 3 has the name"),
            (three, "x D", None, "no member has"),
            ("a@A b@B b@C", "b D", down, "several members"),
            ("a@A b@B c@C @L?", "b D", down, "member 4 is a learner"),
            ("a@A c@C", "b D corrected", None, "[Add, CatchUp, Promote]"),
            ("a@A c@C @L?", "b D corrected", None, "[Remove(3), Add, CatchUp, Promote]"),
            ("a@A b@B @L?", "b D name=d corrected", up, "[Remove(3), Add, CatchUp, Remove(2), Promote]"),
            (three, "b C corrected", down, "member 3 has the peer URLs"),
            // The remaining cases resume a replacement that was interrupted at each of its steps.
            (three, "b B resumed", down, "[Remove(2), Add, CatchUp, Promote]"),
            ("a@A c@C", "b B resumed", None, "[Add, CatchUp, Promote]"),
            ("a@A c@C b@B?", "b B resumed", None, "[CatchUp, Promote]"),
            ("a@A c@C b@B", "b B resumed", up, "[]"),
            ("a@A c@C d@D", "b D name=d resumed", None, "[]"),
            ("a@A b@B c@C d@D?", "b D name=d resumed", up, "[CatchUp, Remove(2), Promote]"),
            ("a@A d@D", "a D name=d resumed", up, "[Remove(1)]"),
        ] {
            let found = plan(members, line, running);
            assert!(found.starts_with(expected), "{members}, {line}: {found}");
        }
    }
}
