//! `cluster keep`: compares the clusters that continue the same data after a recovery, and chooses the one that stays.

use client::{Client, http};
use messages::{
    keep::{self, Kept},
    rivals::{self, Side},
};
use notation::hex;
use serde::de::DeserializeOwned;

use crate::table::Invocation;
use cobra::exit::{self, Failure, Outcome, bad_args, write_line};
use cobra::parse::text;
use session::Session;
use session::Shell;

pub async fn run(run: &mut Invocation) -> Outcome {
    let winner = match run.args.as_slice() {
        [] => None,
        [id] => Some(u64::from_str_radix(&text(id), 16).map_err(|_| {
            bad_args("the cluster ID must be hexadecimal; run the command without it to see the IDs")
        })?),
        _ => return Err(bad_args("at most one cluster ID is needed")),
    };
    let session = local::open(run, local::Reach::Cluster)?;

    let mut errors = Vec::new();
    let mut no_rival = None;
    for endpoint in &session.config.endpoints {
        let answer = match winner {
            Some(id) => {
                match ask(&session, endpoint, "POST", &format!("{}?cluster={id:x}", keep::PATH)).await {
                    Ok(answer) => return write_line(&kept(id, &answer)),
                    Err(error) => Err(error),
                }
            }
            None => ask::<Vec<Side>>(&session, endpoint, "GET", rivals::PATH).await,
        };

        match answer.as_deref() {
            Ok([]) => errors.push(format!("{endpoint}: invalid response: it lists no cluster")),
            // Another endpoint may have met a rival that this one has not.
            Ok([own]) => {
                no_rival = Some(format!("Cluster {} has detected no split brain.", hex(own.cluster_id)))
            }
            Ok(sides) => return write_line(&comparison(sides, &Shell::of_caller(&run.flags))),
            Err(error) => errors.push(format!("{endpoint}: {error}")),
        }
    }

    match no_rival {
        Some(line) => write_line(&line),
        None => Err(Failure::new(exit::ERROR, errors.join("; "))),
    }
}

async fn ask<T: DeserializeOwned>(
    session: &Session,
    endpoint: &str,
    method: &'static str,
    path: &str,
) -> Result<T, String> {
    // Log in at the same endpoint, since the two clusters do not know each other's tokens.
    let client = Client::connect(session.config_for(endpoint)).await.map_err(|error| error.to_string())?;
    let page = http::request(&client, method, endpoint, path, session.call())
        .await
        .map_err(|error| error.to_string())?;

    let reason = page.body.trim();
    match page.status {
        200 => serde_json::from_str(reason).map_err(|error| format!("invalid response: {error}")),
        401 | 403 if method == "POST" => Err(format!("{reason}; this command needs the role root")),
        404 => Err("it is Go etcd or a proxy, which cannot detect a split brain".to_owned()),
        409 => Err(format!("{reason}; give --endpoints of the cluster to keep")),
        _ => Err(reason.to_owned()),
    }
}

/// The other cluster's members choose their names and URLs, which must not control the terminal.
fn joined(list: &[String]) -> String {
    list.join(",").replace(char::is_control, " ")
}

fn kept(winner: u64, answer: &Kept) -> String {
    let losers: Vec<String> = answer.defeated.iter().copied().map(hex).collect();
    format!(
        "Cluster {winner:x} is kept. Under auto, the members of {} move their data to the directory aside and join it, once they reach it and it has a leader.\n\
         Stop any of them that run without auto, and move their data away yourself (docs/split-brain.md#old-members-return-after-a-restore).\n\
         Restart the clients that have used them and cache keys.",
        losers.join(" and ")
    )
}

fn comparison(sides: &[Side], shell: &Shell) -> String {
    let mut lines = vec![
        "These clusters started from the same data, and now run separately (a split brain). Only the writes \
         of the cluster that you keep will remain."
            .to_owned(),
        "Members of the other clusters that are down now may have further writes, which are discarded too."
            .to_owned(),
        "The writes of any later cluster with the same ID will also be discarded, so give each later \
         `etcdutl snapshot restore` a new --initial-cluster-token."
            .to_owned(),
    ];

    for side in sides {
        let id = hex(side.cluster_id);
        if !side.answers {
            lines.push(format!("\nCluster {id}: does not answer."));
            continue;
        }

        let origin = match side.is_recovered {
            true => "recovered",
            false if sides.iter().any(|other| other.is_recovered || !other.answers) => "original",
            false => "of unknown origin",
        };
        let leader = if side.has_leader { "has a leader" } else { "has no leader" };
        lines.push(format!("\nCluster {id} ({origin}): seen at {}; {leader}.", joined(&side.names)));
        lines.push(match side.own_revisions {
            Some(count) => format!("  Revisions that only it has: {count}"),
            None => "  It may have writes that the other lacks.".to_owned(),
        });

        // The first side is the cluster of the member that has answered.
        let is_stranger = side.is_stranger || sides[1..].iter().all(|rival| rival.is_stranger);
        // An old cluster without a leader may have no open client port, so the restored one passes the decision on.
        let is_relayed = sides[0].is_recovered && !side.has_leader && side.cluster_id != sides[0].cluster_id;
        let relays = sides[0].client_urls.iter().filter(|_| is_relayed);
        let endpoints: Vec<&str> = relays.chain(&side.client_urls).map(String::as_str).collect();
        let command = shell.line(&format!("quorate cluster keep {id}"), &endpoints, &[]);
        lines.push(match side.has_leader {
            _ if is_stranger => "  No restore has recorded that the clusters share their data. To keep this one, stop each member of the other \
                                 cluster, and run\n  `quorate restore --join` there, which compares the keys (docs/split-brain.md#old-members-return-after-a-restore)."
                .to_owned(),
            true => format!("  To keep it: {command}"),
            false => format!("  To keep it, start a majority of its members, and run: {command}"),
        });
    }
    lines.join("\n")
}
