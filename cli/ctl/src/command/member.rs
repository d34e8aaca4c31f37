//! `member` and its sub-commands.

use client::method;
use proto::etcdserverpb as pb;

use super::quorum::{self, Change};
use super::{hex_u64, is_serializable, member_notes, text};
use crate::cli::Invocation;
use crate::print::Printer;
use crate::print::{MemberChange, Printable};
use cobra::exit::{self, Failure, Outcome, bad_args, write_out};
use cobra::format::Format;
use session::Session;
use session::members::{check_urls, environment, peer_urls};

pub async fn list(run: &mut Invocation) -> Outcome {
    let linearizable = !is_serializable(run.flags.string("consistency"))?;
    let request = pb::MemberListRequest { linearizable };
    let session = Session::open(run)?;
    let client = session.client().await?;
    let response =
        client.call(&method::MEMBER_LIST, session.call(), request).await.map_err(exit::with(exit::ERROR))?;

    if session.format == Format::Table
        && let Some(mut table) = response.table()
    {
        member_notes::annotate(&mut table, &member_notes::fetch(&client).await);
        return write_out(table.draw().as_bytes());
    }
    Printer::of(&session).show(&response)
}

pub async fn add(run: &mut Invocation) -> Outcome {
    let name = match run.args.as_slice() {
        [] => return Err(bad_args("member name not provided")),
        [name] => text(name),
        many => {
            let mut error = "too many arguments".to_owned();
            for arg in many.iter().map(text).filter(|arg| arg.to_lowercase().starts_with("http")) {
                error.push_str(&format!(", did you mean --peer-urls={arg}"));
            }
            return Err(bad_args(error));
        }
    };

    let given = run.flags.string("peer-urls").to_owned();
    let request =
        pb::MemberAddRequest { peer_ur_ls: peer_urls(&run.flags)?, is_learner: run.flags.bool("learner") };
    check_urls(&request.peer_ur_ls)?;

    // A learner does not count towards the quorum, so adding one needs no warning.
    let change = (!request.is_learner).then_some(Change::AddVoter);
    let (session, response) = request_change(run, &method::MEMBER_ADD, change, request).await?;

    let environment = environment(&name, &given, &response);
    Printer::of(&session).show(&MemberChange::Added(response))?;
    if session.format == Format::Simple {
        write_out(environment.as_bytes())?;
    }
    Ok(())
}

pub async fn remove(run: &mut Invocation) -> Outcome {
    let id = member_id(run)?;
    let request = pb::MemberRemoveRequest { id };
    let (session, response) =
        request_change(run, &method::MEMBER_REMOVE, Some(Change::Remove(id)), request).await?;
    Printer::of(&session).show(&MemberChange::Removed(id, response))
}

pub async fn update(run: &mut Invocation) -> Outcome {
    let id = member_id(run)?;
    let request = pb::MemberUpdateRequest { id, peer_ur_ls: peer_urls(&run.flags)? };
    check_urls(&request.peer_ur_ls)?;
    let (session, response) = super::call(run, &method::MEMBER_UPDATE, true, request).await?;
    Printer::of(&session).show(&MemberChange::Updated(id, response))
}

pub async fn promote(run: &mut Invocation) -> Outcome {
    let id = member_id(run)?;
    let request = pb::MemberPromoteRequest { id };
    let (session, response) = super::call(run, &method::MEMBER_PROMOTE, true, request).await?;
    let serving = response.header.map_or(0, |header| header.member_id);
    quorum::warn_of_quota(&session, &response.members, id, serving).await;
    Printer::of(&session).show(&MemberChange::Promoted(id, response))
}

/// Requests a membership change, after printing a warning if `change` would lose the quorum.
async fn request_change<Req, Resp>(
    run: &mut Invocation,
    method: &method::Unary<Req, Resp>,
    change: Option<Change>,
    request: Req,
) -> Result<(Session, Resp), Failure>
where
    Req: prost::Message + Clone + Default + 'static,
    Resp: prost::Message + Default + 'static,
{
    let session = Session::open(run)?;
    let client = session.client().await?;
    if let Some(change) = change {
        quorum::warn(&session, &client, change).await;
    }
    let response = client.call(method, session.call(), request).await.map_err(exit::with(exit::ERROR))?;
    Ok((session, response))
}

fn member_id(run: &Invocation) -> Result<u64, Failure> {
    let [id] = run.args.as_slice() else { return Err(bad_args("member ID is not provided")) };
    hex_u64(id).map_err(|error| bad_args(format!("bad member ID arg ({error}), expecting ID in Hex")))
}
