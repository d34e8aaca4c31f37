//! The policies that keep a full database or a full disk from stopping the cluster, or that warn of it in time.
//!
//! They act only through ordinary log entries, so a Go member applies their decisions too. The member itself decides
//! which size counts against the quota, and when to defragment.

mod alarms;
mod disks;
mod reclaim;
mod usage;

pub use alarms::Obstacle;
pub use disks::{DiskSpace, Disks, Volume};
pub use usage::Usage;

use crate::{Context, Event, Outputs, Response};
use alarms::Alarms;
use member::Member;
use mvcc::Census;
use notation::{GoDuration, hex, si_size};
use proto::etcdserverpb::AlarmType;
use reclaim::Reclaim;
use std::time::Duration;
use units::{MemberId, Time};
use usage::UsageMonitor;

/// The percentage of the quota from which a database counts as filling up. History is reclaimed from here on.
const WARNING_PERCENT: u64 = 80;

#[derive(Clone, Copy, Debug, Default)]
pub struct SpaceConfig {
    /// A member disarms its NOSPACE alarm when its file has had room for this long. `None` disarms no alarm.
    pub disarm_after_ms: Option<u64>,
    /// History older than this is compacted when the database nears its quota. `None` keeps all history.
    pub reclaim_ms: Option<u64>,
}

/// News for the operator. The driver calls [`SpaceNotice::log`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SpaceNotice {
    /// The file has reached `percent` of the quota: 80, 90, or 100 if a NOSPACE alarm is active too. `largest` has prefixes,
    /// each with its bytes.
    Filling { percent: u64, usage: Usage, largest: Vec<(Vec<u8>, u64)>, action: String },
    /// This member has proposed to disarm the NOSPACE alarm of the member `id`.
    Disarming { id: MemberId, is_member: bool },
    /// The NOSPACE alarm of the member `id` will not end by itself.
    AlarmStays { id: MemberId, obstacle: Obstacle },
    /// This leader has proposed a compaction at `revision`.
    Reclaiming { revision: i64 },
    /// At most `percent` of a disk is free.
    DiskLow { volume: Volume, percent: u64, space: disk::Space },
}

impl SpaceNotice {
    pub fn log(&self) {
        const SEE: &str = "docs/recovery.md#the-database-is-full";
        match self {
            SpaceNotice::Filling { percent, usage, largest, action } => {
                let show = |(prefix, bytes): &(Vec<u8>, u64)| {
                    format!("{} {}", notation::quote(prefix), si_size(*bytes))
                };
                let largest = largest.iter().map(show).collect::<Vec<_>>().join(", ");
                let lasts = usage.full_in_ms.map_or("not growing".to_owned(), |ms| {
                    GoDuration::from(Duration::from_secs(ms / 1000)).to_string()
                });
                log::warn!(
                    quota = si_size(usage.quota_bytes), data = si_size(usage.data_bytes),
                    history = si_size(usage.history_bytes), free = si_size(usage.free_bytes), "full-in" = lasts,
                    largest, action, see = SEE; "the database has reached {percent} % of its quota"
                );
            }
            SpaceNotice::Disarming { id, is_member: true } => {
                log::info!("member-id" = hex(*id); "disarming the NOSPACE alarm, because the database has room again");
            }
            SpaceNotice::Disarming { id, is_member: false } => {
                log::info!("member-id" = hex(*id); "disarming the NOSPACE alarm of a member that is not in the cluster");
            }
            SpaceNotice::AlarmStays { id, obstacle } => log::warn!(
                "member-id" = hex(*id), reason = obstacle.reason(), action = obstacle.action(), see = SEE;
                "a NOSPACE alarm will not end by itself"
            ),
            SpaceNotice::Reclaiming { revision } => {
                log::info!(revision; "compacting history, because the database nears its quota");
            }
            SpaceNotice::DiskLow { volume, percent, space } => log::warn!(
                disk = volume.name(), free = si_size(space.free_bytes), size = si_size(space.total_bytes),
                action = "free space or enlarge the disk; the member exits when a write fails", see = "docs/errors.md";
                "at most {percent} % of the disk is free"
            ),
        }
    }
}

#[derive(Debug)]
pub struct SpaceMonitor {
    config: SpaceConfig,
    alarms: Alarms,
    reclaim: Option<Reclaim>,
    usage: UsageMonitor,
    disks: Disks,
}

impl SpaceMonitor {
    pub(crate) fn new(config: SpaceConfig) -> SpaceMonitor {
        SpaceMonitor {
            config,
            alarms: Alarms::new(config.disarm_after_ms),
            reclaim: config.reclaim_ms.map(Reclaim::new),
            usage: UsageMonitor::default(),
            disks: Disks::default(),
        }
    }

    pub(crate) fn tick(&mut self, has_sound_data: bool, cx: &mut Context<'_>, out: &mut Outputs) {
        self.disks.tick(cx.now, out);

        // Until the member has published its attributes, its state may be that of an old part of the log.
        if !has_sound_data || !cx.member.is_published() {
            return;
        }

        self.alarms.tick(cx, out);
        if let Some(reclaim) = &mut self.reclaim {
            reclaim.tick(cx, out);
        }
        self.usage.tick(self.config, cx, out);
    }

    pub(crate) fn on_response(&mut self, token: u64, response: &Response, out: &mut Outputs) {
        self.alarms.on_response(token, response, out);
    }

    pub(crate) fn on_census(&mut self, census: Box<Census>) {
        self.usage.on_census(census);
    }

    pub(crate) fn on_disk_space(&mut self, measured: DiskSpace, out: &mut Outputs) {
        self.disks.on_measured(measured, out);
    }

    pub(crate) fn disarms(&self) -> bool {
        self.config.disarm_after_ms.is_some()
    }

    pub fn usage(&self, member: &Member, now: Time) -> Usage {
        self.usage.usage(member, now)
    }

    pub fn disks(&self) -> &Disks {
        &self.disks
    }
}

fn notify(notice: SpaceNotice, out: &mut Outputs) {
    out.events.push(Event::Space(notice));
}

fn has_alarm(member: &Member) -> bool {
    member.state().alarms().any(AlarmType::Nospace)
}
