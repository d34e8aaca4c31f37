//! Disarms NOSPACE alarms whose cause is gone, and reports those that no member will disarm.
//!
//! Only a member knows the size of its own database, so it disarms only its own alarm. The leader disarms the alarms of
//! IDs that are not in the membership. Disarming too early or too late does no harm: the next write over the quota
//! raises the alarm again. CORRUPT alarms are left to the operator.
//!
//! An alarm is disarmed by an ordinary log entry. A learner raises no NOSPACE alarm, because its quota must not stop the voters.

use super::{SpaceNotice, notify};
use crate::{Context, Outputs, Response, poll::Poll, status};
use messages::process::Status;
use proto::etcdserverpb::AlarmType;
use std::collections::BTreeMap;
use units::{MemberId, Time};

/// The longest wait before the leader disarms a NOSPACE alarm whose member ID is not in the cluster. It does not disarm
/// at once, because tools that test alarms raise one for a made-up ID, and then expect to see it in the alarm list.
const NON_MEMBER_MS: u64 = 10_000;
/// The time from first seeing a NOSPACE alarm until this member checks whether the alarm will be disarmed automatically,
/// and warns if not. Operators often disarm it themselves before that.
const FIRST_CHECK_MS: u64 = 10_000;
/// The time between two checks whether a NOSPACE alarm will be disarmed automatically. Each check may log a warning.
const CHECK_INTERVAL_MS: u64 = 600_000;

/// The reason why a NOSPACE alarm will not be disarmed automatically.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Obstacle {
    GoMember,
    SwitchedOff,
    Unreachable,
}

impl Obstacle {
    pub(super) fn reason(self) -> &'static str {
        match self {
            Obstacle::GoMember => "its member is Go etcd",
            Obstacle::SwitchedOff => "--quorate-disarm=false is set",
            Obstacle::Unreachable => "its member does not answer",
        }
    }

    pub(super) fn action(self) -> &'static str {
        match self {
            Obstacle::GoMember => {
                "run `etcdctl compact`, `etcdctl defrag --cluster` and `etcdctl alarm disarm`"
            }
            Obstacle::SwitchedOff => "run `etcdctl alarm disarm` when all databases have room",
            Obstacle::Unreachable => "start or remove that member, or run `etcdctl alarm disarm`",
        }
    }
}

#[derive(Debug)]
struct Alarm {
    /// When this member will propose to disarm the alarm. `None` while this member's database is nearly full, or if
    /// another member is responsible for disarming this alarm.
    disarm_at: Option<Time>,
    check_at: Time,
    /// The request that asks the member that raised the alarm whether it disarms its alarms automatically.
    question: Poll<()>,
}

#[derive(Debug)]
pub(super) struct Alarms {
    disarm_after_ms: Option<u64>,
    /// The active NOSPACE alarms, by member ID.
    active: BTreeMap<MemberId, Alarm>,
}

impl Alarms {
    pub fn new(disarm_after_ms: Option<u64>) -> Alarms {
        Alarms { disarm_after_ms, active: BTreeMap::new() }
    }

    pub fn tick(&mut self, cx: &mut Context<'_>, out: &mut Outputs) {
        let listed = cx.member.state().alarms().list(AlarmType::Nospace as i32);
        self.active.retain(|id, _| listed.iter().any(|alarm| MemberId(alarm.member_id) == *id));

        for id in listed.iter().map(|alarm| MemberId(alarm.member_id)) {
            let new = Alarm { disarm_at: None, check_at: cx.now + FIRST_CHECK_MS, question: Poll::default() };
            let alarm = self.active.entry(id).or_insert(new);
            if let Some(after_ms) = self.disarm_after_ms {
                alarm.disarm_if_due(id, after_ms, cx, out);
            }
            if cx.now >= alarm.check_at {
                alarm.check(id, self.disarm_after_ms.is_some(), cx, out);
            }
        }
    }

    pub fn on_response(&mut self, token: u64, response: &Response, out: &mut Outputs) {
        let asked = self.active.iter_mut().find_map(|(id, alarm)| alarm.question.take(token).map(|()| *id));
        let Some(id) = asked else { return };

        let obstacle = match status::parse::<Status>(response) {
            Some(status) if status.member_id == id && status.disarms => return,
            Some(status) if status.member_id == id => Obstacle::SwitchedOff,
            _ if response.as_ref().is_ok_and(|response| response.status == 404) => Obstacle::GoMember,
            _ => Obstacle::Unreachable,
        };
        notify(SpaceNotice::AlarmStays { id, obstacle }, out);
    }
}

impl Alarm {
    fn disarm_if_due(&mut self, id: MemberId, after_ms: u64, cx: &mut Context<'_>, out: &mut Outputs) {
        let settings = cx.member.settings();
        let is_member = cx.member.state().members().get(id).is_some();
        let (may_disarm, wait_ms) = if id == settings.member_id {
            (!cx.member.is_nearly_full(), after_ms)
        } else {
            (!is_member && cx.member.is_settled_leader(), after_ms.min(NON_MEMBER_MS))
        };

        self.disarm_at = may_disarm.then(|| self.disarm_at.unwrap_or(cx.now + wait_ms));
        if self.disarm_at.is_some_and(|due_at| cx.now >= due_at)
            && cx.member.consensus().status().leader != MemberId::NONE
        {
            // The proposal to disarm the alarm may be lost, so repeat it after a request timeout if the alarm is still active.
            self.disarm_at = Some(cx.now + settings.request_timeout_ms);
            cx.member.disarm_no_space(id);
            notify(SpaceNotice::Disarming { id, is_member }, out);
        }
    }

    fn check(&mut self, id: MemberId, disarms: bool, cx: &Context<'_>, out: &mut Outputs) {
        self.check_at = cx.now + CHECK_INTERVAL_MS;
        let settings = cx.member.settings();

        match cx.member.state().members().get(id) {
            Some(peer) if id != settings.member_id => {
                self.question.ask_status((), &peer.peer_urls, settings.request_timeout_ms, cx, out);
            }
            _ if disarms => {}
            _ => notify(SpaceNotice::AlarmStays { id, obstacle: Obstacle::SwitchedOff }, out),
        }
    }
}
