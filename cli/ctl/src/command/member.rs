//! `member` and its sub-commands.

use client::method;
use notation::quote;
use proto::etcdserverpb as pb;

use super::quorum::{self, Change};
use super::{hex_u64, is_serializable, member_notes, text};
use crate::cli::Invocation;
use crate::print::{MemberChange, Printable};
use crate::session::Session;
use cobra::exit::{self, Failure, Outcome, bad_args, write_out};
use cobra::format::Format;

pub async fn list(run: &mut Invocation) -> Outcome {
    let linearizable = !is_serializable(run.flags.string("consistency"))?;
    let request = pb::MemberListRequest { linearizable };
    let session = Session::open(run)?;
    let client = session.client().await?;
    let response =
        client.call(&method::MEMBER_LIST, session.call(), request).await.map_err(exit::with(exit::ERROR))?;

    if session.printer.format == Format::Table
        && let Some(mut table) = response.table()
    {
        member_notes::annotate(&mut table, &member_notes::fetch(&client).await);
        return write_out(table.draw().as_bytes());
    }
    session.printer.show(&response)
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
    let request = pb::MemberAddRequest { peer_ur_ls: peer_urls(run)?, is_learner: run.flags.bool("learner") };
    check_urls(&request.peer_ur_ls)?;

    // A learner does not count towards the quorum, so adding one needs no warning.
    let change = (!request.is_learner).then_some(Change::AddVoter);
    let (session, response) = request_change(run, &method::MEMBER_ADD, change, request).await?;

    let environment = environment(&name, &given, &response);
    session.printer.show(&MemberChange::Added(response))?;
    if session.printer.format == Format::Simple {
        write_out(environment.as_bytes())?;
    }
    Ok(())
}

/// Formats the environment variables with which the new member must be started.
pub(super) fn environment(name: &str, peer_urls: &str, response: &pb::MemberAddResponse) -> String {
    format!(
        "\nETCD_NAME={}\nETCD_INITIAL_CLUSTER={}\nETCD_INITIAL_ADVERTISE_PEER_URLS={}\n\
         ETCD_INITIAL_CLUSTER_STATE=\"existing\"\n",
        quote(name),
        quote(initial_cluster(name, response)),
        quote(peer_urls)
    )
}

/// Returns the value of `--initial-cluster` for the added member, which is called `name`.
pub(super) fn initial_cluster(name: &str, response: &pb::MemberAddResponse) -> String {
    let new = response.member.as_ref().map_or(0, |member| member.id);
    let mut cluster = Vec::new();
    for member in &response.members {
        let name = if member.id == new { name } else { &member.name };
        cluster.extend(member.peer_ur_ls.iter().map(|url| format!("{name}={url}")));
    }
    cluster.join(",")
}

pub async fn remove(run: &mut Invocation) -> Outcome {
    let id = member_id(run)?;
    let request = pb::MemberRemoveRequest { id };
    let (session, response) =
        request_change(run, &method::MEMBER_REMOVE, Some(Change::Remove(id)), request).await?;
    session.printer.show(&MemberChange::Removed(id, response))
}

pub async fn update(run: &mut Invocation) -> Outcome {
    let id = member_id(run)?;
    let request = pb::MemberUpdateRequest { id, peer_ur_ls: peer_urls(run)? };
    check_urls(&request.peer_ur_ls)?;
    let (session, response) = super::call(run, &method::MEMBER_UPDATE, true, request).await?;
    session.printer.show(&MemberChange::Updated(id, response))
}

pub async fn promote(run: &mut Invocation) -> Outcome {
    let id = member_id(run)?;
    let request = pb::MemberPromoteRequest { id };
    let (session, response) = super::call(run, &method::MEMBER_PROMOTE, true, request).await?;
    let serving = response.header.map_or(0, |header| header.member_id);
    quorum::warn_of_quota(&session, &response.members, id, serving).await;
    session.printer.show(&MemberChange::Promoted(id, response))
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

/// Parses a hexadecimal member ID.
pub(super) fn parse_member_id(text: &str) -> Result<u64, String> {
    hex_u64(&text.into()).map_err(|error| error.to_string())
}

fn member_id(run: &Invocation) -> Result<u64, Failure> {
    let [id] = run.args.as_slice() else { return Err(bad_args("member ID is not provided")) };
    hex_u64(id).map_err(|error| bad_args(format!("bad member ID arg ({error}), expecting ID in Hex")))
}

pub(super) fn peer_urls(run: &Invocation) -> Result<Vec<String>, Failure> {
    let urls = run.flags.string("peer-urls");
    if urls.is_empty() {
        return Err(bad_args("member peer urls not provided"));
    }
    Ok(urls.split(',').map(str::to_owned).collect())
}

/// Validates peer URLs before they are sent to the server.
pub(super) fn check_urls(urls: &[String]) -> Outcome {
    for url in urls.iter().map(|url| url.trim()) {
        let fail = |text: String| Err(Failure::new(exit::ERROR, text));
        match url.split_once("://") {
            Some(("http" | "https", rest)) => {
                let host = rest.split(['/', '?', '#']).next().unwrap_or(rest);
                if !has_port(host) {
                    return fail(format!("URL address does not have the form \"host:port\": {url}"));
                }
                if rest[host.len()..].starts_with('/') {
                    return fail(format!("URL must not contain a path: {url}"));
                }
            }
            Some(("unix" | "unixs", _)) => {}
            _ if url.starts_with("unix:") || url.starts_with("unixs:") => {}
            _ => return fail(format!("URL scheme must be http, https, unix, or unixs: {url}")),
        }
    }
    Ok(())
}

/// True for `host:port`. A host that contains colons must be in brackets.
fn has_port(host: &str) -> bool {
    host.rsplit_once(':')
        .is_some_and(|(name, _)| !name.contains(':') || (name.starts_with('[') && name.ends_with(']')))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(url: &str, error: Option<&str>) {
        let expected = error.map_or(Ok(()), |text| Err(Failure::new(exit::ERROR, format!("{text}: {url}"))));
        assert_eq!(check_urls(&[url.to_owned()]), expected);
    }

    #[test]
    fn urls() {
        check("http://127.0.0.1:1", None);
        check("https://[::1]:1", None);
        check("unix://x", None);
        check("http://a", Some("URL address does not have the form \"host:port\""));
        check("http://a:1/x", Some("URL must not contain a path"));
        check("ftp://a:1", Some("URL scheme must be http, https, unix, or unixs"));
    }
}
