//! `downgrade` and its sub-commands.

use client::method;
use proto::etcdserverpb as pb;
use proto::etcdserverpb::downgrade_request::DowngradeAction;

use super::text;
use crate::cli::Invocation;
use crate::print::Downgraded;
use crate::print::Printer;
use cobra::exit::{Outcome, bad_args};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Step {
    Validate,
    Enable,
    Cancel,
}

pub async fn run(run: &mut Invocation, step: Step) -> Outcome {
    let (action, name) = match step {
        Step::Validate => (DowngradeAction::Validate, "validate"),
        Step::Enable => (DowngradeAction::Enable, "enable"),
        Step::Cancel => (DowngradeAction::Cancel, "cancel"),
    };
    let version = match (step, run.args.as_slice()) {
        (Step::Cancel, _) => String::new(),
        (_, []) => return Err(bad_args("TARGET_VERSION not provided")),
        (_, [version]) if version.is_empty() => return Err(bad_args("target version not provided")),
        (_, [version]) => text(version),
        _ => return Err(bad_args("too many arguments")),
    };

    let request = pb::DowngradeRequest { action: action as i32, version };
    let (session, response) = super::call(run, &method::DOWNGRADE, true, request).await?;
    Printer::of(&session).show(&Downgraded { action: name, response })
}
