//! What `etcdctl member` and `quorate member replace` both need to know about members.

use std::time::Duration;

use client::{CallOptions, Client, Config, method};
use cobra::{
    exit::{self, Failure, Outcome, bad_args},
    flag::Flags,
};
use notation::quote;
use proto::etcdserverpb as pb;
use state::space::{QuotaTooLow, check_new_quota};

use crate::{Session, check_advertised, logging};

/// Timeout for each call that probes a member. A member that responds later counts as down.
pub const PROBE_TIMEOUT: Duration = Duration::from_secs(1);

/// Fails if the successor's quota cannot hold the database. etcd before 3.6 reports no quota.
pub fn check_quota(successor: &pb::StatusResponse, voter: &pb::StatusResponse) -> Result<(), QuotaTooLow> {
    let quota =
        |status: &pb::StatusResponse| u64::try_from(status.db_size_quota).ok().filter(|bytes| *bytes > 0);
    // A voter that does not tell its quota may be full itself.
    let running =
        if voter.db_size_quota == 0 && !voter.errors.is_empty() { quota(successor) } else { quota(voter) };
    check_new_quota(quota(successor), voter.db_size.unsigned_abs(), running)
}

/// Returns the member's client URLs that may get the user's login.
pub fn safe_urls(config: &Config, member: &pb::Member) -> Vec<String> {
    member.client_ur_ls.iter().filter(|url| check_advertised(config, url).is_ok()).cloned().collect()
}

/// Requests a member's status at its [`safe_urls`]. Returns `None` if that fails, or if a different member responds, as
/// can happen with `localhost`.
pub fn status_of(
    session: &Session,
    member: &pb::Member,
) -> impl Future<Output = Option<pb::StatusResponse>> + use<> {
    let id = member.id;
    let endpoints = safe_urls(&session.config, member);
    let config =
        Config { endpoints, dial_timeout: PROBE_TIMEOUT, logger: logging::SILENT, ..session.config.clone() };
    async move {
        let client = Client::connect(config).await.ok()?;
        let status = client
            .call(&method::STATUS, CallOptions::with_timeout(PROBE_TIMEOUT), pb::StatusRequest {})
            .await
            .ok()?;
        (status.header?.member_id == id).then_some(status)
    }
}

/// Formats the environment variables with which the new member must be started.
pub fn environment(name: &str, peer_urls: &str, response: &pb::MemberAddResponse) -> String {
    format!(
        "\nETCD_NAME={}\nETCD_INITIAL_CLUSTER={}\nETCD_INITIAL_ADVERTISE_PEER_URLS={}\n\
         ETCD_INITIAL_CLUSTER_STATE=\"existing\"\n",
        quote(name),
        quote(initial_cluster(name, response)),
        quote(peer_urls)
    )
}

/// Returns the value of `--initial-cluster` for the added member, which is called `name`.
pub fn initial_cluster(name: &str, response: &pb::MemberAddResponse) -> String {
    let new = response.member.as_ref().map_or(0, |member| member.id);
    let mut cluster = Vec::new();
    for member in &response.members {
        let name = if member.id == new { name } else { &member.name };
        cluster.extend(member.peer_ur_ls.iter().map(|url| format!("{name}={url}")));
    }
    cluster.join(",")
}

pub fn peer_urls(flags: &Flags) -> Result<Vec<String>, Failure> {
    let urls = flags.string("peer-urls");
    if urls.is_empty() {
        return Err(bad_args("member peer urls not provided"));
    }
    Ok(notation::items(urls).map(str::to_owned).collect())
}

/// Validates peer URLs before they are sent to the server.
pub fn check_urls(urls: &[String]) -> Outcome {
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

    #[test]
    fn a_password_for_a_tls_endpoint_goes_to_no_plain_url() {
        let login = client::Login::Password { user: "root".into(), password: "secret".into() };
        let config = Config { endpoints: vec!["https://a:1".into()], login, ..Config::default() };
        let member = pb::Member {
            client_ur_ls: vec!["http://b:1".into(), "https://b:2".into()],
            ..Default::default()
        };
        assert_eq!(safe_urls(&config, &member), ["https://b:2"]);
    }
}
