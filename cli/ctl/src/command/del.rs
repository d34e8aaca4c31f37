//! `del`.

use cobra::complain;
use std::time::Duration;

use client::method;
use notation::quote;
use proto::etcdserverpb as pb;

use super::range_of;
use crate::cli::Invocation;
use crate::print::Printer;
use cobra::exit::{Failure, Outcome, bad_args};
use cobra::flag::Flags;
use cobra::parse::Arg;

/// Delay before a range is deleted without `--range`, during which the user can cancel.
const RANGE_DELETE_DELAY: Duration = Duration::from_secs(2);

pub async fn run(run: &mut Invocation) -> Outcome {
    let request = request(&run.flags, &run.args).await?;
    let (session, response) = super::call(run, &method::DELETE_RANGE, true, request).await?;
    Printer::of(&session).show(&response)
}

/// Builds the request. For a range without `--range`, prints a warning and sleeps for [`RANGE_DELETE_DELAY`].
pub async fn request(flags: &Flags, args: &[Arg]) -> Result<pb::DeleteRangeRequest, Failure> {
    if args.is_empty() || args.len() > 2 {
        return Err(bad_args("del command needs one argument as key and an optional argument as range_end"));
    }

    let prefix = flags.bool("prefix");
    let from_key = flags.bool("from-key");
    if prefix && from_key {
        return Err(bad_args("`--prefix` and `--from-key` cannot be set at the same time, choose one"));
    }

    let (key, mut end) = range_of(&args[0], prefix, from_key);
    if let Some(given) = args.get(1) {
        if prefix || from_key {
            return Err(bad_args(
                "too many arguments, only accept one argument when `--prefix` or `--from-key` is set",
            ));
        }
        if !flags.bool("range") {
            complain!(
                "Warning: Keys between {} and {} will be deleted. Please interrupt the command within next {} \
                 seconds to cancel. You can provide `--range` flag to avoid the delay.",
                quote(&args[0]),
                quote(given),
                RANGE_DELETE_DELAY.as_secs()
            );
            tokio::time::sleep(RANGE_DELETE_DELAY).await;
        }
        end.clone_from(given);
    }

    Ok(pb::DeleteRangeRequest { key: key.into(), range_end: end.into(), prev_kv: flags.bool("prev-kv") })
}
