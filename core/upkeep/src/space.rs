//! Keeps a full database or a full disk from stopping the cluster, or warns of it in time.
//!
//! This module compacts and disarms alarms only through ordinary log entries, so Go etcd members apply its decisions too.
//! The crate `member` decides which size counts against the quota, and when to defragment.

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
use mvcc::UsageWalk;
use notation::{GoDuration, hex, si_size};
use proto::etcdserverpb::AlarmType;
use reclaim::Reclaim;
use std::time::Duration;
use units::{MemberId, Time};
use usage::UsageMonitor;

/// When the database reaches this percentage of its quota, the member first warns, and `--quorate-reclaim` starts to compact.
const WARNING_PERCENT: u64 = 80;

#[derive(Clone, Copy, Debug, Default)]
pub struct SpaceConfig {
    /// A member disarms its NOSPACE alarm once its database has had enough free space under the quota for this long.
    /// `None` disables automatic disarming.
    pub disarm_after_ms: Option<u64>,
    /// History older than this is compacted when the database nears its quota. `None` keeps all history.
    pub reclaim_ms: Option<u64>,
}

/// An event about database or disk space that the operator should know of. The receiver logs it with [`SpaceNotice::log`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SpaceNotice {
    /// The database file has reached `percent` of the quota: 80, 90 or 100. A file at 90 % or more is reported as 100 if
    /// a NOSPACE alarm is active. `largest` lists the largest key prefixes, each with its size in bytes.
    Filling { percent: u64, usage: Usage, largest: Vec<(Vec<u8>, u64)>, action: String },
    /// This member has proposed to disarm the NOSPACE alarm of the member `id`.
    Disarming { id: MemberId, is_member: bool },
    /// The NOSPACE alarm of the member `id` will not be disarmed automatically. `obstacle` says why.
    AlarmStays { id: MemberId, obstacle: Obstacle },
    /// This member, as the leader, has proposed a compaction at `revision`. The reason is that the database nears its
    /// quota if `is_for_quota`, and otherwise that a key prefix nears its storage limit.
    Reclaiming { revision: i64, is_for_quota: bool },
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
            SpaceNotice::Reclaiming { revision, is_for_quota: true } => {
                log::info!(revision; "compacting history, because the database nears its quota");
            }
            SpaceNotice::Reclaiming { revision, is_for_quota: false } => {
                log::info!(revision; "compacting history, because a prefix nears its limit");
            }
            SpaceNotice::DiskLow { volume, percent, space } => log::warn!(
                disk = volume.name(), free = si_size(space.free_bytes), size = si_size(space.total_bytes),
                action = "free space or enlarge the disk; the member exits when a write fails",
                see = "docs/recovery.md#a-disk-is-full";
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

        // Skip the database checks while the data may be wrong, or until the member has applied the entry that published its name
        // and URLs at startup. Before that it may still be replaying old log entries, so its state may be out of date.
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

    pub(crate) fn on_usage_slice(&mut self, walk: Box<UsageWalk>, cx: &mut Context<'_>) {
        self.usage.on_slice(walk, cx);
    }

    pub(crate) fn on_disk_space(&mut self, measured: DiskSpace, out: &mut Outputs) {
        self.disks.on_measured(measured, out);
    }

    pub(crate) fn disarms(&self) -> bool {
        self.config.disarm_after_ms.is_some()
    }

    /// True if `--quorate-reclaim` is set.
    pub fn reclaims(&self) -> bool {
        self.reclaim.is_some()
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
