//! `member replace`: removes a member, adds its successor as a learner, and promotes the successor once it has caught
//! up. Nothing is changed until [`plan`] and [`admission`] have accepted the whole replacement.
//!
//! An interrupted replacement is resumed by running the command again, on any host; see [`markers`].

mod admission;
mod connection;
mod liveness;
mod markers;
mod plan;

use client::method;
use proto::etcdserverpb as pb;
use std::time::Instant;

pub use self::connection::Connection;

use self::admission::Admission;
use self::connection::{POLL_INTERVAL, RETRY_TIMEOUT};
use self::markers::Markers;
use self::plan::{Options, ReplacementPlanner, Step};
use crate::table::Invocation;
use cobra::complain;
use cobra::exit::{self, Failure, Outcome, bad_args, write_line};
use cobra::parse::text;
use session::Session;
use session::members::{check_quota, safe_urls, status_of};
use session::members::{check_urls, environment, initial_cluster, peer_urls};

/// The successor counts as caught up when it lags by at most this many log entries.
const LAG_ENTRIES_MAX: u64 = 5000;
/// The successor is asked this often for its status. One response may be lost, but its URL may also be out of reach.
const STATUS_ATTEMPTS: u32 = 3;

pub async fn run(run: &mut Invocation) -> Outcome {
    let options = parse_options(run)?;
    let session = local::open(run, local::Reach::Cluster)?;
    let client = session.client().await?;

    // The first request is made only once, so that wrong endpoints fail within `--command-timeout`.
    let list =
        client.call(&method::MEMBER_LIST, session.call(), pb::MemberListRequest { linearizable: true });
    let members = list.await.map_err(exit::with(exit::ERROR))?.members;

    let connection = Connection::new(session, client);
    Replacement { connection: &connection, options }.run(&members, run.flags.bool("dry-run")).await
}

fn parse_options(run: &Invocation) -> Result<Options, Failure> {
    let [target] = run.args.as_slice() else { return Err(bad_args("one member ID or name is needed")) };
    let target = text(target);
    let urls = peer_urls(&run.flags)?;
    check_urls(&urls)?;
    // The member list has them in this form.
    let urls = state::member::peer_urls(&urls).map_err(|_| refused("--peer-urls has an invalid URL"))?;

    Ok(Options { target, urls, name: run.flags.string("name").to_owned(), forced: run.flags.bool("force") })
}

fn refused(cause: impl AsRef<str>) -> Failure {
    exit::refused(terminal::line(cause.as_ref()))
}

/// Returns `text` as one word of a shell. Even a plain word gets quotes, since scripts may look for them.
fn quoted(text: &str) -> String {
    let word = terminal::argument(text);
    if word == text { format!("'{word}'") } else { word }
}

/// The changes of membership that bring a new member in.
pub struct Replacement<'a> {
    connection: &'a Connection,
    options: Options,
}

impl<'a> Replacement<'a> {
    /// For a member at `urls` that replaces nobody.
    #[must_use]
    pub fn for_new_member(connection: &'a Connection, urls: Vec<String>) -> Replacement<'a> {
        let options = Options { target: String::new(), urls, name: String::new(), forced: false };
        Replacement { connection, options }
    }

    fn session(&self) -> &Session {
        self.connection.session()
    }

    /// Waits until the learner has started and caught up, and gives it its vote.
    ///
    /// # Errors
    /// The cluster does not answer, or refuses.
    pub async fn promote_when_ready(&self, id: u64) -> Outcome {
        self.wait_for_catch_up(id).await?;
        self.promote(id).await
    }

    /// Fails if the cluster of `members` would not take the new member's URLs from this caller.
    ///
    /// # Errors
    /// The text names the cause.
    pub async fn check_new_member(&self, members: &[pb::Member], is_forced: bool) -> Outcome {
        let client = self.connection.client();
        let admission = Admission::ask(self.session(), &client, is_forced).await.map_err(refused)?;
        admission.check_urls(&self.options.urls, members).map_err(refused)
    }

    async fn run(&self, members: &[pb::Member], is_dry_run: bool) -> Outcome {
        let markers = Markers { connection: self.connection, options: &self.options };
        let earlier = markers.read(members).await?;
        let planner = ReplacementPlanner::find(&self.options, members, earlier).map_err(refused)?;
        let running = match planner.old {
            Some(old) => liveness::is_running(self.session(), &self.connection.client(), old, members).await,
            None => None,
        };
        let steps = planner.steps(running).map_err(refused)?;

        write_line(&planner.describe(&steps))?;
        if planner.old.is_none() && self.options.name.is_empty() && steps.contains(&Step::Add) {
            complain!("The old member is gone already. To give its replacement another name, add --name.");
        }
        self.check(&steps, members, is_dry_run).await.map_err(refused)?;
        if is_dry_run {
            return write_line("Nothing was changed. Run the command without --dry-run to begin.");
        }

        // The markers must exist before the first change, after which the old member may be gone.
        let staying: Vec<pb::Member> = members
            .iter()
            .filter(|it| ![planner.old, planner.successor].contains(&Some(*it)))
            .cloned()
            .collect();
        markers.set(&staying).await;
        if let Some(old) = planner.old {
            self.move_away_from(old.id).await?;
        }

        self.carry_out(&planner, steps).await?;
        markers.clear(&staying, earlier).await;
        Ok(())
    }

    async fn check(&self, steps: &[Step], members: &[pb::Member], is_dry_run: bool) -> Result<(), String> {
        let Some(at) = steps.iter().position(|step| *step == Step::Add) else { return Ok(()) };
        let mut remaining = members.to_vec();
        remaining.retain(|member| !steps[..at].contains(&Step::Remove(member.id)));

        let client = self.connection.client();
        let admission = Admission::ask(self.session(), &client, self.options.forced).await?;
        admission.check_urls(&self.options.urls, &remaining)?;
        admission.check_learners(&remaining)?;

        // A voter may only be restarting.
        let started = Instant::now();
        loop {
            match admission.check_voters(&remaining).await {
                Err(_) if !is_dry_run && started.elapsed() < RETRY_TIMEOUT => {
                    tokio::time::sleep(POLL_INTERVAL).await
                }
                outcome => return outcome,
            }
        }
    }

    /// Moves to another voter if the only endpoint is the member `id`, which stops at its removal.
    async fn move_away_from(&self, id: u64) -> Outcome {
        let config = &self.session().config;
        if config.endpoints.len() > 1 {
            return Ok(());
        }

        let status = self.connection.call(&method::STATUS, pb::StatusRequest {}).await;
        if status.ok().and_then(|status| Some(status.header?.member_id)) != Some(id) {
            return Ok(());
        }

        for voter in self.members().await?.iter().filter(|member| !member.is_learner && member.id != id) {
            if status_of(self.session(), voter).await.is_some()
                && self.connection.move_to(safe_urls(config, voter)).await
            {
                break;
            }
        }
        Ok(())
    }

    async fn carry_out(&self, planner: &ReplacementPlanner<'_>, steps: Vec<Step>) -> Outcome {
        let mut successor = planner.successor.map_or(0, |member| member.id);
        for step in steps {
            match step {
                Step::Remove(id) => {
                    // The only voter has had no other until now.
                    self.move_away_from(id).await?;
                    self.remove(id).await?;
                }
                Step::Add => successor = self.add().await?,
                Step::CatchUp => {
                    self.print_start_command(successor, planner.name()).await?;
                    write_line("Waiting for it to start and to catch up ...")?;
                    self.wait_for_catch_up(successor).await?;
                }
                Step::Promote => self.promote(successor).await?,
            }
        }
        Ok(())
    }

    /// # Errors
    /// The cluster does not answer, or refuses.
    pub async fn members(&self) -> Result<Vec<pb::Member>, Failure> {
        Ok(self.call(&method::MEMBER_LIST, pb::MemberListRequest { linearizable: true }).await?.members)
    }

    /// Adds the new member as a learner, and returns its ID.
    ///
    /// # Errors
    /// The cluster does not answer, or refuses.
    pub async fn add(&self) -> Result<u64, Failure> {
        let request = pb::MemberAddRequest { peer_ur_ls: self.options.urls.clone(), is_learner: true };
        let refusal = match self.call(&method::MEMBER_ADD, request).await {
            Ok(added) => return Ok(added.member.map_or(0, |member| member.id)),
            Err(refusal) => refusal,
        };

        // An attempt whose response was lost may have added it. Under `auto`, the leader may have admitted a waiting host.
        let members = self.members().await?;
        if let Some(successor) = members.iter().find(|member| member.peer_ur_ls == self.options.urls) {
            return Ok(successor.id);
        }
        if let Some(other) = members.iter().find(|member| member.is_learner) {
            complain!(
                "The host at {} has joined as a learner; with --initial-cluster-state=auto, the cluster has chosen that host as \
                 the replacement.",
                terminal::line(other.peer_ur_ls.join(","))
            );
        }
        Err(refusal)
    }

    async fn print_start_command(&self, id: u64, name: &str) -> Outcome {
        let members = self.members().await?;
        let member = members.iter().find(|member| member.id == id).cloned();
        if member.as_ref().is_some_and(|member| !member.name.is_empty()) {
            return write_line(&format!("Member {id:x} added as learner. It has started already."));
        }

        let urls = self.options.urls.join(",");
        let client = self.connection.client();
        if Admission::ask(self.session(), &client, true).await.is_ok_and(|admission| admission.is_auto()) {
            return write_line(&format!(
                "Member {id:x} added as learner. Start the host at {urls} with an empty data directory and the same \
                 settings as the other hosts."
            ));
        }

        let added = pb::MemberAddResponse { header: None, member, members };
        let environment = environment(name, &urls, &added);
        write_line(&format!(
            "Member {id:x} added as learner. On the new host, with an empty data directory:\n{environment}"
        ))?;

        let [name, urls, cluster] = [name, &urls, &initial_cluster(name, &added)].map(quoted);
        write_line(&format!(
            "etcd --name {name} --initial-advertise-peer-urls {urls} --listen-peer-urls {urls} \
             --initial-cluster {cluster} --initial-cluster-state existing\n\
             (and the old member's flags for clients, certificates and data)\n"
        ))
    }

    /// Waits until the successor has started and lags by at most `LAG_ENTRIES_MAX` entries. Fails if its quota is too small.
    async fn wait_for_catch_up(&self, id: u64) -> Outcome {
        loop {
            let members = self.members().await?;
            let member = members.iter().find(|member| member.id == id);
            let cause = "the new member was removed, either by another client or by the leader. With --initial-cluster-state=auto, \
                         the leader chooses a spare host instead if a new member does not start";
            let member = member.ok_or_else(|| Failure::new(exit::ERROR, cause))?;

            if !member.client_ur_ls.is_empty() {
                // Stop waiting also if the lag is unknown: the successor has joined, and the cluster checks its progress
                // at the promotion.
                let Some((successor, voter)) = self.statuses(member).await else { return Ok(()) };
                check_quota(&successor, &voter).map_err(|cause| {
                    Failure::new(
                        exit::ERROR,
                        format!(
                            "the new member cannot be promoted: {cause}, and then run this command again"
                        ),
                    )
                })?;
                if voter.raft_index.saturating_sub(successor.raft_applied_index) <= LAG_ENTRIES_MAX {
                    return Ok(());
                }
            }

            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Returns the status of `member` and that of an endpoint, or `None` if either cannot be had.
    async fn statuses(&self, member: &pb::Member) -> Option<(pb::StatusResponse, pb::StatusResponse)> {
        for _ in 0..STATUS_ATTEMPTS {
            if let Some(theirs) = status_of(self.session(), member).await {
                let ours = self.connection.call(&method::STATUS, pb::StatusRequest {}).await.ok()?;
                return Some((theirs, ours));
            }
        }
        None
    }

    async fn remove(&self, id: u64) -> Outcome {
        if let Err(refusal) = self.call(&method::MEMBER_REMOVE, pb::MemberRemoveRequest { id }).await {
            // An attempt whose response was lost may have removed it.
            if self.members().await?.iter().any(|member| member.id == id) {
                return Err(refusal);
            }
        }
        write_line(&format!("Member {id:x} removed"))
    }

    async fn promote(&self, id: u64) -> Outcome {
        if let Err(refusal) = self.call(&method::MEMBER_PROMOTE, pb::MemberPromoteRequest { id }).await {
            // An attempt whose response was lost may have promoted it, or the leader under `auto`.
            let is_voter = self.members().await?.iter().any(|member| member.id == id && !member.is_learner);
            if !is_voter {
                return Err(refusal);
            }
        }
        write_line(&format!("Member {id:x} promoted: it is now a voting member"))
    }

    async fn call<Req, Resp>(&self, method: &method::Unary<Req, Resp>, request: Req) -> Result<Resp, Failure>
    where
        Req: prost::Message + Clone + Default + 'static,
        Resp: prost::Message + Default + 'static,
    {
        self.connection.call(method, request).await.map_err(exit::with(exit::ERROR))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_successor_needs_a_quota_that_holds_the_database() {
        let status = |db_size_quota| pb::StatusResponse { db_size: 100, db_size_quota, ..Default::default() };
        for (successor, voter, is_accepted) in [
            (50, 200, false),
            (50, -1, false),
            (50, 0, false),
            (150, 200, true),
            (90, 90, true),
            (0, 200, true),
            (-1, 200, true),
        ] {
            assert_eq!(
                check_quota(&status(successor), &status(voter)).is_ok(),
                is_accepted,
                "{successor} {voter}"
            );
        }
        let full = pb::StatusResponse { errors: vec!["alarm:NOSPACE".into()], ..status(0) };
        assert!(check_quota(&status(90), &full).is_ok());
    }

    #[test]
    fn a_members_name_stays_one_word() {
        assert_eq!(["m1", "a'; b", "\x1b"].map(quoted), ["'m1'", r"'a'\''; b'", r"$'\x1b'"]);
    }
}
