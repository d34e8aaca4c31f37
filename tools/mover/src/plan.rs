//! Checks a move before it writes anything.

use std::collections::BTreeSet;

use client::method;
use futures_util::try_join;
use messages::moves::{REVISION_END, Report, Side, Stage};
use notation::si_size;
use proto::{authpb::permission::Type, etcdserverpb as pb, keys::KeyRange};
use state::{
    moves::{Move, Moves},
    space::NEARLY_FULL_PERCENT,
};
use terminal::{argument, counted, line, name};

use crate::{
    error::{Error, RESTORED, Result, noun},
    operator::Operator,
    party::{Party, Rules, leases_of},
    writer::{Sizes, taken_lease},
};

/// The target's revision is raised this far above the source's, which keeps rising during the copy.
pub const HEADROOM: i64 = 1_000_000_000;

/// A database takes up to this percentage of the bytes that etcd's estimate gives its keys.
const STORED_PERCENT: u64 = 125;

/// The users that can use the prefix at the target. Users and roles do not move.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Access {
    AsBefore,
    /// Only the source has authentication.
    Anyone,
    OnlyRoot,
}

impl Access {
    fn warning(self, prefix: &str) -> Option<String> {
        match self {
            Access::AsBefore => None,
            Access::Anyone => Some(format!(
                "The target has no authentication, so anyone can read and write {prefix} there."
            )),
            Access::OnlyRoot => Some(format!(
                "No role of the target but root covers {prefix}. Add the users and roles of its clients before the switch."
            )),
        }
    }
}

/// Refuses a prefix that has left this cluster, or overlaps with another unfinished move. `id` is that of this move.
pub fn check_rules(party: &Party, rules: &Rules, id: u64) -> Result<()> {
    let Party { side, prefix, .. } = party;
    let overlaps = |other: &&Move| other.prefix.starts_with(prefix) || prefix.starts_with(&other.prefix);
    let is_own = |other: &Move| other.rule.id == id && rules.moves.get(*side, prefix) == Some(other);
    if let Some(other) =
        rules.moves.iter().filter(overlaps).find(|it| it.rule.stage.is_unfinished() && !is_own(it))
    {
        let next = match other.rule.stage {
            Stage::Moved | Stage::Deleting => {
                format!("run \"quorate move {} --finish\" there first", argument(&other.prefix))
            }
            Stage::Arriving => format!(
                "complete or abort it at its source, {}, or see {RESTORED}",
                line(&other.rule.endpoints)
            ),
            _ => "complete or abort it first".into(),
        };
        let (cluster, prefix) = (noun(*side), name(&other.prefix));
        return Err(Error::Refused(format!("the {cluster} has an unfinished move of {prefix}; {next}")));
    }

    let deciding = rules.moves.deciding(prefix, party.range().range_end());
    match deciding.filter(|found| *side == Side::Source && found.rule.stage.is_closed()) {
        Some(found) => Err(Error::Refused(format!(
            "{} has moved to {}",
            name(&found.prefix),
            line(&found.rule.endpoints)
        ))),
        None => Ok(()),
    }
}

/// Returns the revision to which the target must rise.
pub fn choose_base(source: &Rules, target: &Rules) -> Result<i64> {
    let base = source.revision + HEADROOM;
    if base >= REVISION_END {
        return Err(Error::Refused(format!(
            "the source's revision {} is too high to raise the target above it",
            source.revision
        )));
    }

    // The other move would have to raise its own target and start over, and two such moves would never end.
    let is_leaving = |other: &&Move| matches!(other.rule.stage, Stage::Copying | Stage::Fenced);
    match target.moves.iter().find(is_leaving).filter(|_| base > target.revision) {
        Some(other) => Err(Error::Refused(format!(
            "the target's revision cannot rise while {} is being moved away from it; complete or abort that move first",
            name(&other.prefix)
        ))),
        None => Ok(base),
    }
}

/// Asks each member of both clusters whether it can move.
pub async fn check_members(source: &Party, target: &Party) -> Result<(Sizes, Vec<Report>)> {
    let (from, to) = try_join!(source.members(), target.members())?;
    source.refuse_shared_lease(&from)?;
    target.refuse_shared_lease(&to)?;
    if to.iter().any(|report| report.compacts_by_revision) {
        return Err(Error::Refused(
            "the target compacts by revision, so raising its revision would discard the history of all its clients; \
             start its members with --auto-compaction-mode=periodic and a retention such as --auto-compaction-retention=10m"
                .into(),
        ));
    }
    Ok((Sizes::of(&source.prefix, &from, &to), to))
}

/// Reads the whole prefix, checks that the target can take it, and tells the operator what will happen.
pub async fn present(
    source: &Party,
    target: &Party,
    moves: &Moves,
    operator: &dyn Operator,
) -> Result<Access> {
    let (sizes, members) = check_members(source, target).await?;
    let (total, existing) = try_join!(source.count(), target.count())?;
    let prefix = name(&source.prefix);
    if existing > 0 {
        return Err(Error::Refused(format!(
            "the target has {} under {prefix} already, and a move merges nothing; check that --to names the right cluster, \
             or see {RESTORED}",
            counted(existing, "key")
        )));
    }
    if total == 0 {
        return Err(Error::Refused(format!(
            "the source has no key under {prefix}; check its spelling and its first slash"
        )));
    }

    let mut room = keys::Room::ask(&target.cluster, &target.prefix).await;
    let (mut count, mut bytes, mut cost, mut leases) = (0, 0, 0, BTreeSet::new());
    let (mut reader, mut progress) =
        (source.reader(source.range(), false), operator.progress("measuring", total));
    while let page @ [_, ..] = &reader.page().await?[..] {
        for row in page {
            let size = row.key.len() + row.value.len();
            if size > sizes.row_bytes_max {
                let key = name(&row.key);
                return Err(Error::Refused(format!(
                    "the key {key} is too large for the target; raise its --max-request-bytes"
                )));
            }
            room.add(&row.key, &row.value, true);
            (count, bytes, cost) =
                (count + 1, bytes + size as u64, cost + state::put_cost(&row.key, &row.value));
        }
        leases.extend(leases_of(page));
        progress.set(count, total);
    }
    drop(progress);

    check_quota(&members, cost * STORED_PERCENT / 100)?;
    room.lack("the move")
        .map_or(Ok(()), |lack| Err(Error::Refused(format!("the target cannot take {prefix}. {lack}"))))?;
    check_lease_ids(source, target, &leases).await?;
    let access = check_roles(source, target).await?;

    operator.tell(&format!(
        "Plan: move {prefix} from {} to {}.\n  \
         It has {} with {}, and {}.\n  \
         Its clients keep working during the copy. After the switch, they need the target's endpoints.",
        line(source.endpoints()),
        line(target.endpoints()),
        counted(count, "key"),
        si_size(bytes),
        counted(leases.len() as u64, "lease"),
    ));
    let has_left =
        |it: &&Move| it.prefix.starts_with(&source.prefix) && moves.deciding(&it.prefix, b"") == Some(it);
    for Move { prefix, rule, .. } in moves.iter().filter(has_left).filter(|it| it.rule.stage.is_closed()) {
        let (prefix, endpoints) = (name(prefix), line(&rule.endpoints));
        operator.warn(&format!(
            "{prefix} stays at {endpoints}. The target will show it as empty to a client that asks there."
        ));
    }
    if !source.prefix.ends_with(b"/") {
        operator.warn(&format!("{prefix} does not end with a slash, so it also covers every longer name."));
    }
    access.warning(&prefix).inspect(|warning| operator.warn(warning));
    Ok(access)
}

fn check_quota(members: &[Report], needed: u64) -> Result<()> {
    let is_full =
        |it: &&Report| state::space::reaches(it.database_bytes + needed, NEARLY_FULL_PERCENT, it.quota_bytes);
    members.iter().find(is_full).map_or(Ok(()), |member| {
        Err(Error::Refused(format!(
            "the target lacks room: it uses {}, and the prefix needs {}, but they may fill only {NEARLY_FULL_PERCENT} % of its \
             quota of {}; raise its --quota-backend-bytes",
            si_size(member.database_bytes),
            si_size(needed),
            si_size(member.quota_bytes.unwrap_or(0)),
        )))
    })
}

/// A lease without keys, and with the same TTL, is taken for what an earlier move has left.
async fn check_lease_ids(source: &Party, target: &Party, ids: &BTreeSet<i64>) -> Result<()> {
    let existing = target.call(&method::LEASE_LEASES, pb::LeaseLeasesRequest {}).await?.leases;
    for id in existing.into_iter().map(|lease| lease.id).filter(|id| ids.contains(id)) {
        if let (Some(lease), Some(other)) = try_join!(source.lease(id, false), target.lease(id, true))?
            && (other.granted_ttl != lease.granted_ttl || !other.keys.is_empty())
        {
            return Err(taken_lease(id));
        }
    }
    Ok(())
}

async fn check_roles(source: &Party, target: &Party) -> Result<Access> {
    let has_auth =
        async |party: &Party| Ok(party.call(&method::AUTH_STATUS, pb::AuthStatusRequest {}).await?.enabled);
    let (had_auth, has_auth): (bool, bool) = try_join!(has_auth(source), has_auth(target))?;
    if !has_auth {
        return Ok(if had_auth { Access::Anyone } else { Access::AsBefore });
    }

    let range = source.range();
    for role in target.call(&method::ROLE_LIST, pb::AuthRoleListRequest {}).await?.roles {
        let found = target.call(&method::ROLE_GET, pb::AuthRoleGetRequest { role: role.clone() }).await?;
        let covers = |permission: proto::authpb::Permission| {
            let is_writable = permission.perm_type() != Type::Read;
            let allowed = KeyRange::new(permission.key, permission.range_end);
            let reaches =
                allowed.end_key().is_none_or(|end| range.end_key().is_some_and(|needed| needed <= end));
            is_writable && allowed.key <= range.key && reaches
        };
        if role != state::auth::ROOT && found.perm.into_iter().any(covers) {
            return Ok(Access::AsBefore);
        }
    }
    Ok(Access::OnlyRoot)
}
