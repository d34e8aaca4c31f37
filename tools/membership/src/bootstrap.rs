//! `cluster bootstrap`: checks that all listed hosts are empty, permits them one bootstrap, and waits for the cluster.
//!
//! The hosts check again for themselves, so the command's own check only gives an early and clear refusal.

use std::time::Duration;

use call::peer::Member;
use client::{Client, http};
use cobra::exit::{self, Failure, Outcome, bad_args, refused, write_line};
use messages::bootstrap::{self, EmptyHost};
use notation::Url;
use session::{Session, Shell};
use terminal::{line, name};
use tokio::time::{Instant, sleep};

use crate::table::Invocation;

const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// A member with a secret listens here by default.
const DEFAULT_URL: &str = "https://127.0.0.1:2380";

enum State {
    Empty(EmptyHost),
    Member(Vec<Member>),
    /// The host refuses a bootstrap, or does not answer.
    Unfit(String),
}

struct Hosts {
    session: Session,
    client: Client,
}

pub async fn run(run: &mut Invocation) -> Outcome {
    if run.flags.changed("endpoints") {
        return Err(bad_args("an empty host serves no clients; give --peer-urls instead of --endpoints"));
    }
    let first = first_host(run)?;
    let mut session = Session::open(run)?.for_peer_port();
    if session.config.tls.is_none() {
        return Err(bad_args(
            "this command needs the cluster's secret; run it as root on a host whose /etc/default/etcd names the secret, or give --secret-file",
        ));
    }
    session.config = client::Config { login: client::Login::Anonymous, ..session.config_for(&first[0]) };
    let hosts = Hosts { client: session.client().await?, session };

    let listed = hosts.list(&first).await?;
    let empty = hosts.all_empty(&listed, "GET", bootstrap::PATH).await?;
    let query = Vec::from_iter(empty.iter().map(|host| format!("host={}", host.id))).join("&");
    hosts.all_empty(&listed, "POST", &format!("{}?{query}", bootstrap::PATH)).await?;

    let permission = Duration::from_millis(empty.iter().map(|host| host.permission_ms).max().unwrap_or(0));
    let members = hosts.await_cluster(&listed, permission).await?;
    let endpoints: Vec<&str> =
        members.iter().flat_map(|member| &member.client_urls).map(String::as_str).collect();
    let doctor = match run.flags.changed("peer-urls") {
        true => Shell::of_caller(&run.flags).line("quorate doctor", &endpoints, &[]),
        false => "quorate doctor".to_owned(),
    };
    write_line(&format!(
        "The cluster has been bootstrapped, and serves clients at {}.\nCheck it with: {doctor}",
        name(endpoints.join(","))
    ))
}

/// Returns the peer URLs of the host whose list counts, and fills the credentials.
fn first_host(run: &mut Invocation) -> Result<Vec<String>, Failure> {
    let member = local::Member::of_host().map_or_else(|| local::Member::of_caller(""), Ok)?;
    local::fill_credentials(&member, &mut run.flags);

    let urls = if run.flags.changed("peer-urls") {
        notation::parse_urls(run.flags.string("peer-urls")).map_err(bad_args)?
    } else {
        member.announce();
        let local =
            |url: Url| if config::is_wildcard(&url) { url.with_host("127.0.0.1", url.port()) } else { url };
        member.settings.listen_peer_urls.into_iter().map(local).collect()
    };
    Ok(if urls.is_empty() { vec![DEFAULT_URL.to_owned()] } else { urls.iter().map(Url::to_string).collect() })
}

impl Hosts {
    async fn ask(&self, urls: &[String], method: &str, path: &str) -> State {
        let mut cause = String::new();
        for url in urls {
            let request = async |method, path| {
                http::request(&self.client, method, url, path, self.session.call()).await
            };
            let page = match request(method, path).await {
                Ok(page) => page,
                Err(error) => {
                    cause = error.to_string();
                    continue;
                }
            };

            let parsed = match page.status {
                200 => serde_json::from_str(&page.body).ok().map(State::Empty),
                403 | 409 => Some(State::Unfit(format!("refuses: {}", line(page.body.trim())))),
                _ => request("GET", "/members")
                    .await
                    .ok()
                    .and_then(|page| serde_json::from_str(&page.body).ok())
                    .map(State::Member),
            };
            return parsed
                .unwrap_or_else(|| State::Unfit("is no empty host of this release; read its log".into()));
        }
        State::Unfit(format!(
            "does not answer ({}); start its member, and check its log and the firewall",
            line(cause)
        ))
    }

    /// A host that has just started may still be reading its list.
    async fn list(&self, first: &[String]) -> Result<Vec<Vec<String>>, Failure> {
        let deadline = Instant::now() + self.session.command_timeout();
        loop {
            let host = self.all_empty(&[first.to_vec()], "GET", bootstrap::PATH).await?.remove(0);
            if !host.listed.is_empty() {
                return Ok(host.listed);
            } else if Instant::now() > deadline {
                return Err(refused(format!(
                    "{} has no list of hosts: {}",
                    name(first.join(",")),
                    line(host.reason)
                )));
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    async fn all_empty(
        &self,
        hosts: &[Vec<String>],
        method: &str,
        path: &str,
    ) -> Result<Vec<EmptyHost>, Failure> {
        let mut empty = Vec::new();
        let mut obstacles = String::new();
        for urls in hosts {
            let obstacle = match self.ask(urls, method, path).await {
                State::Empty(host) => {
                    empty.push(host);
                    continue;
                }
                // A host that needs no permission may have begun already.
                State::Member(_) if method == "POST" => continue,
                State::Member(members) => format!(
                    "has data, and is a member of a cluster of {}. An empty host joins that cluster by itself. If the data is a \
                     leftover, as after Debian's etcd-server, stop the member, and move its data directory away",
                    members.len()
                ),
                State::Unfit(text) => text,
            };
            obstacles += &format!("\n  {} {obstacle}", name(urls.join(",")));
        }

        match obstacles.is_empty() {
            true => Ok(empty),
            false => Err(refused(format!(
                "a bootstrap needs every listed host, and all must be empty:{obstacles}\nSee docs/auto.md#if-the-bootstrap-does-not-start"
            ))),
        }
    }

    /// Returns the members once all have started, and have published their client URLs.
    async fn await_cluster(
        &self,
        hosts: &[Vec<String>],
        permission: Duration,
    ) -> Result<Vec<Member>, Failure> {
        let deadline = Instant::now() + permission;
        let mut reasons = String::new();
        let mut has_begun = false;
        while Instant::now() < deadline {
            let mut latest = String::new();
            for urls in hosts {
                let reason = match self.ask(urls, "GET", bootstrap::PATH).await {
                    State::Member(mut members)
                        if !members.is_empty() && members.iter().all(|it| !it.client_urls.is_empty()) =>
                    {
                        members.sort_by(|a, b| a.name.cmp(&b.name));
                        return Ok(members);
                    }
                    State::Member(_) => {
                        has_begun = true;
                        "has begun".into()
                    }
                    State::Empty(host) => format!("waits: {}", line(host.reason)),
                    State::Unfit(text) => text,
                };
                latest += &format!("\n  {} {reason}", name(urls.join(",")));
            }

            // Once its permission has ended, a host reports only that.
            if reasons.is_empty() || Instant::now() + permission / 2 < deadline {
                reasons = latest;
            }
            sleep(POLL_INTERVAL).await;
        }
        let text = match has_begun {
            true => format!("the bootstrap has begun, and completes by itself once all hosts run:{reasons}"),
            false => format!(
                "the hosts have formed no cluster:{reasons}\nRemove the cause, and run this command again."
            ),
        };
        Err(Failure::new(exit::ERROR, text))
    }
}
