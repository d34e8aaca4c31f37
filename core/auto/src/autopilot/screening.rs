//! Checks that an empty host that asks to join (an *applicant*) is on the leader's list of hosts. The check applies
//! only if the peer port does not verify certificates.
//!
//! An applicant counts as listed only if a listed address answers with the applicant's identity. URLs are never compared:
//! the list may have the IP address of a host that advertises a DNS name, and any host can claim a listed URL.
//!
//! A *reading* of the list looks up the addresses, and queries each. An unknown applicant can trigger a reading, but
//! two readings begin at least [`LOOKUP_TIMEOUTS`] election timeouts apart.

use super::{Context, Event, observations::APPLICATION_TIMEOUTS, obstacle::Obstacle};
use crate::{
    Addresses, Auto, LOOKUP_TIMEOUTS, Urls,
    protocol::{Host, Query},
    round::{Answer, Round},
};
use std::collections::BTreeMap;
use units::{MemberId, Time};

/// Maximum number of hosts that the leader tracks because they ask to join but are not on its configured host list. A
/// host beyond this limit can still be admitted, since each refresh of the list finds all hosts on it.
const STRANGERS_MAX: usize = 16;
/// When a host that is not on the leader's host list asks to join, the leader refreshes the list up to this many times in
/// quick succession. DNS caches may lack a new host for about a minute.
const EAGER_READINGS_MAX: u32 = 20;
/// Election timeouts between two refreshes of the leader's host list, once a host that asks to join has stayed missing
/// from the list through many quick refreshes. By then, an operator probably has to add the host to the list.
const SLOW_READING_TIMEOUTS: u64 = 30;
/// The leader admits an empty host only if it has refreshed its list of allowed hosts within this many election timeouts.
/// That is long enough for the leader to poll the members twice.
const FRESH_TIMEOUTS: u64 = 5;

/// The progress of a refresh of the host list, which looks up the addresses and then queries each.
#[derive(Debug, Default)]
enum Reading {
    #[default]
    Idle,
    LookingUp,
    Found(Vec<Urls>),
    Asking(Round),
}

/// A host that asks to join, but was not found in the last refresh of the host list.
#[derive(Debug)]
struct Stranger {
    /// When the host last asked to join.
    asked_at: Time,
    /// The number of refreshes of the host list that have begun since the host first asked to join.
    readings: u32,
    /// True if the host is refused as unlisted: a refresh of the host list that began after the host first asked to join
    /// has ended without finding it.
    is_refused: bool,
}

#[derive(Debug, Default)]
pub(super) struct Screening {
    /// The empty hosts that answered at a listed address in the last refresh of the host list.
    listed: Vec<Host>,
    /// The hosts that ask to join but are not on the leader's host list, by the member ID that they would get.
    strangers: BTreeMap<MemberId, Stranger>,
    reading: Reading,
    started_at: Option<Time>,
    ended_at: Option<Time>,
    has_lookup_failed: bool,
    /// True if the leader is ready to admit a host, but must refresh the host list first.
    is_wanted: bool,
}

impl Screening {
    pub fn round_mut(&mut self) -> Option<&mut Round> {
        if let Reading::Asking(round) = &mut self.reading { Some(round) } else { None }
    }

    pub fn allows(&self, auto: &Auto, host: &Host) -> bool {
        auto.verifies_peers || self.listed.contains(host)
    }

    /// Checks a request to join. Refuses a host that is not on the host list, and schedules a refresh of the list for it.
    pub fn on_application(&mut self, auto: &Auto, host: &Host, now: Time) -> Result<(), Obstacle> {
        if self.allows(auto, host) {
            return Ok(());
        }

        let id = host.learner_id();
        if self.strangers.len() < STRANGERS_MAX {
            self.strangers.entry(id).or_insert(Stranger { asked_at: now, readings: 0, is_refused: false });
        }
        if let Some(stranger) = self.strangers.get_mut(&id) {
            stranger.asked_at = now;
            if !stranger.is_refused {
                return Err(Obstacle::ReadingList);
            }
        }
        Err(if self.has_lookup_failed { Obstacle::ListUnreadable } else { Obstacle::Unlisted })
    }

    /// Call this just before admitting an empty host. Fails, and schedules a refresh, unless the list of allowed hosts
    /// was refreshed recently. The host may have waited for long, and have been taken off the list meanwhile.
    pub fn confirm(&mut self, auto: &Auto, now: Time) -> Result<(), Obstacle> {
        let is_fresh = self.ended_at.is_some_and(|at| now < at + FRESH_TIMEOUTS * auto.election_ms);
        self.is_wanted = !(auto.verifies_peers || is_fresh);
        if self.is_wanted { Err(Obstacle::ReadingList) } else { Ok(()) }
    }

    pub fn on_addresses(&mut self, addresses: &Addresses) {
        if matches!(self.reading, Reading::LookingUp) {
            self.has_lookup_failed = addresses.is_err();
            self.reading = Reading::Found(addresses.clone().unwrap_or_default());
        }
    }

    pub fn tick(&mut self, auto: &Auto, cx: &mut Context<'_>) {
        let now = cx.now;
        self.strangers
            .retain(|_, stranger| now < stranger.asked_at + APPLICATION_TIMEOUTS * auto.election_ms);

        self.reading = match std::mem::take(&mut self.reading) {
            Reading::Idle if self.is_due(auto, now) => {
                self.started_at = Some(now);
                for stranger in self.strangers.values_mut() {
                    stranger.readings = stranger.readings.saturating_add(1);
                }
                cx.out.events.push(Event::LookUp);
                Reading::LookingUp
            }
            Reading::Found(addresses) => {
                let query = Query { token: auto.cluster_token.clone(), ..cx.query() };
                let hosts = addresses.iter().collect();
                Reading::Asking(cx.out.requests.start_round(hosts, &query, auto.election_ms))
            }
            Reading::Asking(round) if round.is_complete() => {
                self.finish(auto, round, now);
                Reading::Idle
            }
            unchanged => unchanged,
        };
    }

    fn is_due(&self, auto: &Auto, now: Time) -> bool {
        let is_eager =
            self.is_wanted || self.strangers.values().any(|stranger| stranger.readings < EAGER_READINGS_MAX);
        let pause_ms = auto.election_ms * if is_eager { LOOKUP_TIMEOUTS } else { SLOW_READING_TIMEOUTS };
        (is_eager || !self.strangers.is_empty()) && self.started_at.is_none_or(|at| now >= at + pause_ms)
    }

    fn finish(&mut self, auto: &Auto, round: Round, now: Time) {
        let empty_host = |answer| match answer {
            Answer::Empty(report) if report.token == auto.cluster_token => Some(report.host),
            _ => None,
        };
        self.listed = round.answers.into_values().filter_map(empty_host).collect();
        self.ended_at = Some(now);
        self.is_wanted = false;

        for host in &self.listed {
            self.strangers.remove(&host.learner_id());
        }
        for stranger in self.strangers.values_mut() {
            stranger.is_refused = stranger.readings > 0;
        }
    }
}
