//! The question whether a member is safe to stop, which also reserves it.

use serde::{Deserialize, Serialize};

/// `POST` with the optional parameters `member` and `action` returns an [`Answer`].
pub const PATH: &str = "/quorate/stoppable";

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum StopAction {
    /// Reserves the member until it restarts, or the reservation expires.
    #[default]
    Reserve,
    /// Reserves the member until it is removed, or the reservation is cancelled.
    Leave,
    /// Answers like `Reserve`, but reserves nothing.
    DryRun,
    Cancel,
    /// Cancels only a reservation that `Leave` has made.
    CancelLeaving,
}

impl StopAction {
    /// The value of the parameter `action`.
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

/// The leader's answer. It has `cancelled` if the action is a cancellation, and otherwise `stoppable`.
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

    /// True if the member is safe to stop, or its reservation is cancelled.
    pub fn is_yes(&self) -> bool {
        self.stoppable == Some(true) || self.cancelled == Some(true)
    }
}
