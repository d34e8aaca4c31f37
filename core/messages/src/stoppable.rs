//! The HTTP route that asks whether a member is safe to stop. If it is, the leader grants that member a *reservation*: no
//! other member gets permission to stop while it lasts.

use serde::{Deserialize, Serialize};

/// `POST` with the optional parameters `member` and `action` returns an [`Answer`].
pub const PATH: &str = "/quorate/stoppable";

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum StopAction {
    /// Asks for permission to stop the member. Once it is granted, no other member may stop until this one restarts or
    /// the reservation expires.
    #[default]
    Reserve,
    /// Asks for permission to stop a member that is leaving the cluster for good. Once it is granted, no other member may
    /// stop until this one is removed or the reservation is cancelled.
    Leave,
    /// Only asks whether the member is safe to stop. Unlike `Reserve`, it does not keep other members from stopping.
    DryRun,
    Cancel,
    /// Gives back a member's permission to stop, but only if it was granted for leaving the cluster (`Leave`).
    CancelLeaving,
}

impl StopAction {
    /// The name of this action in the query parameter `action`.
    pub fn name(self) -> &'static str {
        match self {
            StopAction::Reserve => "reserve",
            StopAction::Leave => "leave",
            StopAction::DryRun => "dry-run",
            StopAction::Cancel => "cancel",
            StopAction::CancelLeaving => "cancel-leaving",
        }
    }
}

/// The leader's response to a request for permission to stop a member, or to cancel that permission. The JSON has the
/// field `cancelled` for a cancellation, and otherwise `stoppable`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Answer {
    #[serde(skip_serializing_if = "Option::is_none")]
    cancelled: Option<bool>,
    pub reason: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    stoppable: Option<bool>,
}

impl Answer {
    pub fn new(action: StopAction, is_yes: bool, reason: String) -> Answer {
        if matches!(action, StopAction::Cancel | StopAction::CancelLeaving) {
            Answer { cancelled: Some(is_yes), reason, stoppable: None }
        } else {
            Answer { cancelled: None, reason, stoppable: Some(is_yes) }
        }
    }

    /// True if the leader has agreed: the member is safe to stop, or its permission to stop was cancelled as requested.
    pub fn is_yes(&self) -> bool {
        self.stoppable == Some(true) || self.cancelled == Some(true)
    }
}
