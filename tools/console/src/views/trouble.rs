//! Explains why the cluster has not given what a view has asked for.

use client::{Code, EtcdError, Login};
use http::StatusCode;
use keys::Error;
use maud::{Html, html};
use terminal::line;

use super::{
    Part,
    widgets::{Icon, Tone, empty, notice, number},
};
use crate::{link::Link, state::Console};

/// The pause before a part asks an unreachable cluster again.
const RETRY_MS: u64 = 2000;

/// True if the same call may succeed soon. A write may also have taken effect.
pub fn is_passing(error: &Error) -> bool {
    let Error::Client(error) = error else { return false };
    matches!(error.code(), Some(Code::Unavailable | Code::DeadlineExceeded)) || error.is(EtcdError::NoLeader)
}

/// True if the console has a password, but no leader has given it a valid token for that.
fn lacks_token(console: &Console, error: &Error) -> bool {
    matches!(console.settings.config.login, Login::Password { .. })
        && console.monitor.health().lacks_leader()
        && error.reported().is_some_and(|error| error.lacks_user() || error.is_unknown_token())
}

pub fn status(error: &Error) -> StatusCode {
    match error {
        Error::NotFound { .. } | Error::FutureRevision(_) => StatusCode::NOT_FOUND,
        Error::Compacted(_) => StatusCode::GONE,
        _ if error.is_denied() => StatusCode::FORBIDDEN,
        _ => StatusCode::BAD_GATEWAY,
    }
}

pub fn explain(console: &Console, error: &Error) -> Html {
    let overview = html! { a href="./" { "The overview" } " shows why." };
    match error {
        _ if error.is_denied() => {
            empty(Icon::LOCK, "Permission denied", html! { "This user's roles do not allow that." })
        }
        _ if lacks_token(console, error) => {
            empty(Icon::CROSS, "The cluster has no leader", html! { "A login needs one. " (overview) })
        }
        Error::Client(cause) if cause.lacks_user() => {
            empty(Icon::LOCK, "A login is needed", html! { "Start the console with " code { "--user" } "." })
        }
        Error::Client(cause) if cause.is_login_refused() || cause.is_unknown_token() => empty(
            Icon::LOCK,
            "The login is refused",
            html! { (error) ". Start the console with other credentials." },
        ),
        _ if is_passing(error) && console.monitor.health().lacks_leader() => {
            empty(Icon::CROSS, "The cluster has no leader", html! { "This needs one. " (overview) })
        }
        _ if is_passing(error) => {
            empty(Icon::CROSS, "The cluster is unreachable", html! { (error) ". " (overview) })
        }
        Error::Client(cause) if cause.is(EtcdError::NoSpace) => empty(
            Icon::CROSS,
            "The database is full",
            html! { a href="./" { "The overview" } " says how to make room." },
        ),
        Error::Client(cause) if let Some(reason) = cause.limit_reason() => empty(
            Icon::CROSS,
            "The limit of a prefix is reached",
            html! { "The member reports: " (line(reason)) "." },
        ),
        Error::Compacted(revision) => {
            let title = format!("Revision {} has been compacted", number(*revision));
            empty(
                Icon::CLOCK,
                &title,
                html! { "The cluster has discarded it. Only a backup can still have it." },
            )
        }
        Error::FutureRevision(revision) => empty(
            Icon::CLOCK,
            &format!("Revision {} does not exist yet", number(*revision)),
            html! { "Choose an earlier one." },
        ),
        _ => empty(Icon::WARNING, "The cluster reports an error", html! { (error) }),
    }
}

/// Explains the error, and asks for `link` again if that may help.
pub fn part(console: &Console, error: &Error, link: Link) -> Part {
    let part = Part::from(explain(console, error));
    if is_passing(error) || lacks_token(console, error) { part.then(RETRY_MS, link) } else { part }
}

pub fn staleness(cluster: &keys::Cluster) -> Html {
    let body = html! { "This is one member's own state, and may be out of date." };
    html! { @if cluster.allows_stale_reads { (notice(Tone::Warning, "The cluster has no leader.", body)) } }
}

pub fn other_cluster() -> Html {
    let body = html! { "The endpoint now leads to a different cluster, or to different data, than when you reviewed the change." };
    notice(Tone::Bad, "Nothing was written.", body)
}
