//! `member stoppable`: asks the leader whether a member is safe to stop. Only a yes exits with 0.

use client::{Client, http};
use messages::stoppable::{self, Answer, StopAction};
use std::time::{Duration, Instant};

use crate::table::Invocation;
use cobra::complain;
use cobra::exit::{self, Failure, Outcome, bad_args, write_line};
use cobra::parse::text;
use session::Session;

/// The pause between two rounds of requests with `--wait`.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// The kinds of failure, from the least to the most informative.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum RefusalKind {
    /// The endpoint does not know the request.
    Unsupported,
    Unreachable,
    NotNow,
    /// The name or the credentials are wrong, so waiting does not help.
    Invalid,
}

/// An endpoint's answer other than yes. The greatest one is reported.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Refusal {
    kind: RefusalKind,
    reason: String,
}

/// The arguments of `member stoppable`.
struct Options {
    /// The member's name or ID; `None` for the member at the only endpoint.
    name: Option<String>,
    /// `None` asks for an ordinary reservation.
    action: Option<StopAction>,
    wait: Duration,
}

impl Options {
    fn parse(run: &Invocation) -> Result<Options, Failure> {
        let name = match run.args.as_slice() {
            [] => None,
            [name] if !name.is_empty() => Some(text(name)),
            _ => return Err(bad_args("one member ID or name is needed")),
        };

        let is_dry_run = run.flags.bool("dry-run");
        let is_cancel = run.flags.bool("cancel");
        let is_leaving = run.flags.bool("leaving");
        if is_dry_run && is_cancel {
            return Err(bad_args("--dry-run and --cancel cannot be combined"));
        }
        let action = if is_dry_run {
            Some(StopAction::DryRun)
        } else if is_cancel {
            Some(if is_leaving { StopAction::CancelLeaving } else { StopAction::Cancel })
        } else {
            is_leaving.then_some(StopAction::Leave)
        };

        Ok(Options { name, action, wait: run.flags.duration("wait").to_std() })
    }
}

pub async fn run(run: &mut Invocation) -> Outcome {
    let Options { name, action, wait } = Options::parse(run)?;
    let started = Instant::now();
    let session = local::open(run, local::Reach::Member)?;

    let failure = match action {
        Some(StopAction::Cancel | StopAction::CancelLeaving) => "cannot cancel the reservation of",
        _ => "do not stop",
    };
    let subject = match (&name, session.config.endpoints.as_slice()) {
        (Some(name), _) => name.clone(),
        (None, [endpoint]) => format!("the member at {endpoint}"),
        (None, _) => {
            return Err(bad_args("a member ID or name is needed unless there is exactly one endpoint"));
        }
    };

    let mut reported = String::new();
    loop {
        let mut refusals = Vec::new();
        // Go on after a no, because that endpoint may be cut off from the leader.
        for endpoint in &session.config.endpoints {
            match ask(&session, endpoint, name.as_deref(), action).await {
                Ok(reason) => return write_line(&reason),
                Err(refusal) => refusals.push(refusal),
            }
        }

        let Refusal { kind, reason } =
            refusals.into_iter().max().ok_or_else(|| bad_args("--endpoints is empty"))?;
        if matches!(kind, RefusalKind::Unsupported | RefusalKind::Invalid) || started.elapsed() >= wait {
            return Err(Failure::new(exit::ERROR, format!("{failure} {subject}: {reason}")));
        }

        if reason != reported {
            complain!("Waiting: {reason}");
            reported = reason;
        }
        tokio::time::sleep(RETRY_INTERVAL).await;
    }
}

/// Asks one endpoint, and returns the reason for its answer. Without a name, the question is about the endpoint's member.
async fn ask(
    session: &Session,
    endpoint: &str,
    name: Option<&str>,
    action: Option<StopAction>,
) -> Result<String, Refusal> {
    let failed = |error: client::Error| {
        let kind = if error.is_login_refused() { RefusalKind::Invalid } else { RefusalKind::Unreachable };
        Refusal { kind, reason: format!("{endpoint}: {error}") }
    };
    // Log in at the same endpoint, so that it knows the token.
    let client = Client::connect(session.config_for(endpoint)).await.map_err(failed)?;

    let escape = |name: &str| form_urlencoded::byte_serialize(name.as_bytes()).collect::<String>();
    let parameters = [
        name.map(|name| format!("member={}", escape(name))),
        action.map(|action| format!("action={}", action.name())),
    ];
    let query = parameters.into_iter().flatten().collect::<Vec<_>>().join("&");
    let path = format!("{}{}{query}", stoppable::PATH, if query.is_empty() { "" } else { "?" });

    let page = http::request(&client, "POST", endpoint, &path, session.call()).await.map_err(failed)?;
    let refuse = |kind, reason| Err(Refusal { kind, reason });
    match (page.status, serde_json::from_str::<Answer>(&page.body).ok()) {
        (200, Some(answer)) if answer.is_yes() => Ok(answer.reason),
        (404, Some(answer)) => {
            refuse(RefusalKind::Invalid, format!("{}; see `etcdctl member list`", answer.reason))
        }
        (_, Some(answer)) => refuse(RefusalKind::NotNow, answer.reason),
        (401 | 403, None) => {
            refuse(RefusalKind::Invalid, format!("{}; this command needs the role root", page.body.trim()))
        }
        (404, None) => refuse(
            RefusalKind::Unsupported,
            format!(
                "{endpoint} is Go etcd or a proxy, which cannot tell; add a Quorate member to --endpoints"
            ),
        ),
        (status, None) => {
            refuse(RefusalKind::Unreachable, format!("{endpoint}: unexpected HTTP status {status}"))
        }
    }
}
