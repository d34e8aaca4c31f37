//! The implementations of the commands, one file per command group.
//!
//! A command checks its arguments, opens its [`Session`], makes its calls and prints the result. This order decides
//! which of several errors the user sees.

mod alarm;
mod auth;
mod check;
mod child;
mod compaction;
mod concurrency;
mod del;
mod downgrade;
mod elect;
mod endpoint;
mod get;
mod lease;
mod lock;
mod make_mirror;
mod member;
mod member_notes;
mod move_leader;
mod put;
mod quorum;
mod role;
mod snapshot;
mod txn;
mod user;
pub mod watch;

use client::CallOptions;
use notation::{NumberError, parse_int, parse_uint};
use proto::etcdserverpb as pb;

use crate::cli::Invocation;
use crate::cli::action::Action;
use crate::cli::table::PROGRAM;
use cobra::exit::{self, Failure, Outcome, write_line};
use cobra::parse::{Arg, text};
use cobra::{completion, help};
use session::Session;

/// Runs a resolved command on a runtime of its own. `argv` is the whole command line.
///
/// # Errors
/// The command fails.
pub fn run(run: Invocation, argv: &[Arg]) -> Outcome {
    // A command may quote its flags before it opens a session.
    session::refuse_secrets(&run.flags)?;

    let per_endpoint = matches!(
        run.path.command().action,
        Some(Action::EndpointHealth | Action::EndpointStatus | Action::EndpointHashKv | Action::Defrag)
    );
    session::block_on_logged(dispatch(run, argv), per_endpoint)
}

async fn dispatch(mut run: Invocation, argv: &[Arg]) -> Outcome {
    let Some(action) = run.path.command().action else { unreachable!("only runnable commands are run") };
    let run = &mut run;
    match action {
        Action::Put => put::run(run).await,
        Action::Get => get::run(run).await,
        Action::Del => del::run(run).await,
        Action::Txn => txn::run(run).await,
        Action::Compaction => compaction::run(run).await,
        Action::Watch => watch::run(run, argv).await,
        Action::LeaseGrant => lease::grant(run).await,
        Action::LeaseRevoke => lease::revoke(run).await,
        Action::LeaseTimeToLive => lease::time_to_live(run).await,
        Action::LeaseList => lease::list(run).await,
        Action::LeaseKeepAlive => lease::keep_alive(run).await,
        Action::AlarmDisarm => alarm::disarm(run).await,
        Action::AlarmList => alarm::list(run).await,
        Action::Defrag => endpoint::defrag(run).await,
        Action::EndpointHealth => endpoint::health(run).await,
        Action::EndpointStatus => endpoint::status(run).await,
        Action::EndpointHashKv => endpoint::hash(run).await,
        Action::MoveLeader => move_leader::run(run).await,
        Action::MemberAdd => member::add(run).await,
        Action::MemberRemove => member::remove(run).await,
        Action::MemberUpdate => member::update(run).await,
        Action::MemberList => member::list(run).await,
        Action::MemberPromote => member::promote(run).await,
        Action::SnapshotSave => snapshot::save(run).await,
        Action::SnapshotRestore => snapshot::run_moved(&utl::RESTORE, run, argv),
        Action::SnapshotStatus => snapshot::run_moved(&utl::STATUS, run, argv),
        Action::DowngradeValidate => downgrade::run(run, downgrade::Step::Validate).await,
        Action::DowngradeEnable => downgrade::run(run, downgrade::Step::Enable).await,
        Action::DowngradeCancel => downgrade::run(run, downgrade::Step::Cancel).await,
        Action::AuthEnable => auth::enable(run).await,
        Action::AuthDisable => auth::disable(run).await,
        Action::AuthStatus => auth::status(run).await,
        Action::UserAdd => user::add(run).await,
        Action::UserDelete => user::delete(run).await,
        Action::UserGet => user::get(run).await,
        Action::UserList => user::list(run).await,
        Action::UserPasswd => user::passwd(run).await,
        Action::UserGrantRole => user::grant_role(run).await,
        Action::UserRevokeRole => user::revoke_role(run).await,
        Action::RoleAdd => role::add(run).await,
        Action::RoleDelete => role::delete(run).await,
        Action::RoleGet => role::get(run).await,
        Action::RoleList => role::list(run).await,
        Action::RoleGrantPermission => role::grant_permission(run).await,
        Action::RoleRevokePermission => role::revoke_permission(run).await,
        Action::Lock => lock::run(run).await,
        Action::Elect => elect::run(run).await,
        Action::MakeMirror => make_mirror::run(run).await,
        Action::Version => version(),
        Action::Completion => completion::script(&PROGRAM, &run.args[0]),
        Action::Options => session::options("any command"),
        Action::Help => help::topic(&PROGRAM, &run.args),
        Action::CheckPerf => check::perf(run).await,
        Action::CheckDatascale => check::datascale(run).await,
    }
}

fn version() -> Outcome {
    write_line(&format!("etcdctl version: {}\nAPI version: {}", state::version::SERVER, client::API_VERSION))
}

/// Parses `--consistency`.
fn is_serializable(option: &str) -> Result<bool, Failure> {
    match option {
        "s" => Ok(true),
        "l" => Ok(false),
        other => {
            let quoted = notation::quote(other);
            Err(Failure::new(exit::BAD_FEATURE, format!("unknown consistency flag {quoted}")))
        }
    }
}

fn hex_i64(arg: &Arg) -> Result<i64, NumberError> {
    parse_int(&text(arg), 16)
}

fn hex_u64(arg: &Arg) -> Result<u64, NumberError> {
    parse_uint(&text(arg), 16, u64::MAX)
}

/// Returns the key and range end for `--prefix` or `--from-key`. With either flag, an empty key selects all keys.
fn range_of(key: &[u8], prefix: bool, from_key: bool) -> (Vec<u8>, Vec<u8>) {
    if !prefix && !from_key {
        return (key.to_vec(), Vec::new());
    }
    if key.is_empty() {
        return (vec![0], vec![0]);
    }
    let end = if prefix { client::prefix_range_end(key) } else { vec![0] };
    (key.to_vec(), end)
}

/// Opens a session and makes one unary call. With `with_timeout`, the call is limited by `--command-timeout`.
async fn call<Req, Resp>(
    run: &mut Invocation,
    method: &client::method::Unary<Req, Resp>,
    with_timeout: bool,
    request: Req,
) -> Result<(Session, Resp), Failure>
where
    Req: prost::Message + Clone + Default + 'static,
    Resp: prost::Message + Default + 'static,
{
    let session = Session::open(run)?;
    let client = session.client().await?;
    let call = if with_timeout { session.call() } else { CallOptions::default() };
    let response = client.call(method, call, request).await.map_err(exit::with(exit::ERROR))?;
    Ok((session, response))
}

/// Fetches the client URLs of all members.
async fn cluster_endpoints(session: &Session) -> Result<Vec<String>, Failure> {
    let client = client::Client::connect(session.config.clone()).await.map_err(exit::with(exit::ERROR))?;
    let request = pb::MemberListRequest { linearizable: true };
    let response =
        client.call(&client::method::MEMBER_LIST, session.call(), request).await.map_err(|error| {
            let text = format!("failed to fetch endpoints from etcd cluster member list: {error}");
            Failure::new(exit::ERROR, text)
        })?;
    Ok(response.members.into_iter().flat_map(|member| member.client_ur_ls).collect())
}
