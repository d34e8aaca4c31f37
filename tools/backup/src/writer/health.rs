//! Tracks whether the writer's chain can be restored. Sets the metric, and asks for a new base if it cannot.

use std::time::Duration;

use session::logging::TOOL as LOGGER;

use super::{context::Context, election::WRITER_TIMEOUT, maintenance::ChainHealth, shipper::Shipper};
use crate::format::name::{ChainName, Digest};

/// The metric follows the writer's chain for this long after a listing has last shown its base.
const CONFIRMATION: Duration = Duration::from_secs(45);
/// The next base waits this long after the previous damage, or loss. A fault that every chain has must not cause a
/// snapshot every few seconds.
const DAMAGE_PAUSE: Duration = Duration::from_secs(3600);
const LOSS_PAUSE: Duration = Duration::from_secs(300);

#[derive(Default)]
pub struct Health {
    /// The chain that was listed, and the end of its [`CONFIRMATION`]. Its successor needs its own listing, since the first
    /// parts of a base can disappear before the last one is stored.
    confirmed: Option<(ChainName, Duration)>,
    last_stored: Option<StoredTip>,
    /// The time at which a chain was last found to be damaged, and to be incomplete.
    last_damage: Option<Duration>,
    last_loss: Option<Duration>,
}

/// The chain's last log object, and the uptime at which it was stored.
#[derive(Clone, Copy)]
struct StoredTip {
    digest: Digest,
    at: Duration,
}

impl Health {
    pub fn on_listed(&mut self, chain: ChainName, now: Duration) {
        self.confirmed = Some((chain, now + CONFIRMATION));
    }

    /// Returns true if the chain must be listed again: another host may have deleted it while it stood still.
    pub fn on_tip(&mut self, tip: Digest, now: Duration) -> bool {
        if self.last_stored.is_some_and(|last| last.digest == tip) {
            return false;
        }

        let has_stood_still = self.last_stored.is_none_or(|last| now > last.at + WRITER_TIMEOUT);
        if has_stood_still {
            self.confirmed = None;
        }
        self.last_stored = Some(StoredTip { digest: tip, at: now });
        has_stood_still
    }

    pub fn report(&self, cx: &Context, shipper: &Shipper) {
        let now = cx.host.uptime();
        let is_confirmed =
            self.confirmed.is_some_and(|(chain, until)| chain == shipper.chain() && now < until);
        if !shipper.is_sound() {
            cx.reports.on_shipped(None, now);
        } else if cx.settings.is_write_only || is_confirmed {
            cx.reports.on_shipped(shipper.shipped(cx.host.now()), now);
        }
    }

    pub fn on_checked(&mut self, cx: &Context, shipper: &mut Shipper, chain_health: ChainHealth) {
        if !shipper.is_sound() {
            return;
        }

        let (last, pause, reason) = match chain_health {
            ChainHealth::Sound | ChainHealth::Unknown => return,
            ChainHealth::Damaged => (&mut self.last_damage, DAMAGE_PAUSE, "a verification has failed"),
            ChainHealth::ObjectsMissing => (
                &mut self.last_loss,
                LOSS_PAUSE,
                "objects of the chain have disappeared from the backup location",
            ),
        };

        let now = cx.host.uptime();
        let due = last.replace(now).map_or(now, |last| now.max(last + pause));
        cx.reports.on_gap(shipper.tip(), reason);
        shipper.set_damaged();
        shipper.request_successor(due);

        if due > now {
            log::warn!(
                target: LOGGER, seconds = (due - now).as_secs();
                "the fault has come back, so the next base waits; `quorate backup new-base` ends the wait"
            );
        }
    }
}
