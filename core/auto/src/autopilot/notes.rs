//! Builds the notes that `etcdctl member list -w table` shows for members in an unusual state, and for hosts that wait to join.

use super::{observations::Observations, policy::UNREACHABLE_TIMEOUTS, step::placeholder_urls};
use crate::Config;
use member::Member;
use messages::members::MemberNote;
use notation::GoDuration;
use std::time::Duration;
use units::{MemberId, Time};

pub(super) fn list(config: &Config, local: &Member, seen: &Observations, now: Time) -> Vec<MemberNote> {
    let members = local.state().members();
    let is_unreachable =
        |id: MemberId| seen.silent_ms(id) >= UNREACHABLE_TIMEOUTS * local.settings().election_ms;

    let mut notes = Vec::new();
    for member in members.iter() {
        let mut parts = Vec::new();
        if member.is_leaving() {
            parts.push("leaving, reserved until it is removed".into());
        } else if member.is_reserved() {
            let left_ms = config.stop_reservation_ms.saturating_sub(seen.reservation_age_ms(member.id, now));
            parts.push(format!("may stop, reserved for another {}", seconds(left_ms)));
        }

        let auto = if member.attributes.is_auto { config.auto.as_ref() } else { None };
        if let Some(auto) = auto
            && is_unreachable(member.id)
            && member.is_started()
        {
            parts.push(format!("unreachable for {}", seconds(seen.silent_ms(member.id))));
            if let Some(after_ms) = auto.replace_after_ms
                && !member.is_leaving()
                && member.peer_urls != placeholder_urls(member.id)
            {
                parts.push(format!("replaceable after {}", seconds(after_ms)));
            }
        } else if let Some(auto) = auto
            && member.is_learner
        {
            let dead = members.voters().find(|voter| voter.attributes.is_auto && is_unreachable(voter.id));
            parts.push(match dead {
                _ if !member.is_started() => "admitted, catching up".into(),
                _ if members.voters().count() < auto.size => "waits for its promotion".into(),
                Some(dead) => format!("ready to replace {}", dead.name_or_id()),
                None => "not needed, and about to become a spare again".into(),
            });
        }

        // Mention a flapping connection only if it has flapped for at least a second. The text shows whole seconds, and
        // would say 0.
        if auto.is_some() && seen.losses(member.id).span_ms() >= 1000 {
            parts.push(format!("has kept disconnecting for {}", seconds(seen.losses(member.id).span_ms())));
        }
        if member.peer_urls == placeholder_urls(member.id) {
            parts.push("its successor has its address".into());
        }

        if !parts.is_empty() {
            notes.push(MemberNote {
                id: Some(member.id),
                name: member.attributes.name.clone(),
                peer_urls: member.peer_urls.clone(),
                note: parts.join("; "),
                is_replaceable: auto.is_some_and(|auto| auto.replace_after_ms.is_some()),
            });
        }
    }

    notes.extend(seen.applicants().map(|host| MemberNote {
        id: None,
        name: host.name.clone(),
        peer_urls: host.peer_urls.clone(),
        note: "waits for a place".into(),
        is_replaceable: false,
    }));
    notes
}

fn seconds(ms: u64) -> GoDuration {
    Duration::from_secs(ms / 1000).into()
}
