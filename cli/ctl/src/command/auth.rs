//! `auth enable`, `auth disable`, `auth status`.

use client::{CallOptions, Client, Error, EtcdError, method};
use proto::etcdserverpb as pb;

use crate::cli::Invocation;
use crate::print::Printer;
use cobra::exit::{self, Failure, Outcome, bad_args, write_line};
use session::Session;

const ROOT: &str = "root";

fn no_arguments(run: &Invocation, name: &str) -> Result<(), Failure> {
    if run.args.is_empty() {
        return Ok(());
    }
    Err(bad_args(format!("auth {name} command does not accept any arguments")))
}

pub async fn status(run: &mut Invocation) -> Outcome {
    no_arguments(run, "status")?;
    let (session, response) = super::call(run, &method::AUTH_STATUS, true, pb::AuthStatusRequest {}).await?;
    Printer::of(&session).show(&response)
}

pub async fn enable(run: &mut Invocation) -> Outcome {
    no_arguments(run, "enable")?;
    let session = Session::open(run)?;
    let client = session.client().await?;
    enable_with_root_role(&client, session.call()).await.map_err(exit::with(exit::ERROR))?;
    write_line("Authentication Enabled")
}

/// Enables authentication. If the root user lacks the root role, creates and grants the role and tries again.
async fn enable_with_root_role(client: &Client, call: CallOptions) -> Result<(), Error> {
    match client.call(&method::AUTH_ENABLE, call, pb::AuthEnableRequest {}).await {
        Err(error) if error.is(EtcdError::RootRoleMissing) => {}
        other => return other.map(drop),
    }

    client.call(&method::ROLE_ADD, call, pb::AuthRoleAddRequest { name: ROOT.into() }).await?;
    let grant = pb::AuthUserGrantRoleRequest { user: ROOT.into(), role: ROOT.into() };
    client.call(&method::USER_GRANT_ROLE, call, grant).await?;
    client.call(&method::AUTH_ENABLE, call, pb::AuthEnableRequest {}).await.map(drop)
}

pub async fn disable(run: &mut Invocation) -> Outcome {
    no_arguments(run, "disable")?;
    super::call(run, &method::AUTH_DISABLE, true, pb::AuthDisableRequest {}).await?;
    write_line("Authentication Disabled")
}
