//! `--join`: makes another host a member of the restored cluster.
//!
//! It adds a learner, and writes the cluster's snapshot as that member's data. So the member starts with its usual flags,
//! whatever they say about the cluster. Each step finds out whether an earlier run has done it.
//!
//! The command keeps running until it has promoted the learner. A voter that is added before its start would stop the
//! cluster.

use std::{thread, time::Duration};

use crate::planner::{
    Data, Host, Source,
    choice::{self, Loss},
    report, running,
};
use client::{CallOptions, ServerStream, method};
use cobra::exit::refused;
use cobra::{
    complain,
    exit::{self, Failure, Outcome, bad_args, write_line},
};
use follow::Scratch;
use member::restart::recover;
use membership::{Connection, Replacement};
use messages::log::{self, Survivor};
use proto::etcdserverpb as pb;
use session::Session;
use session::confirm::{Confirmation, confirm};
use terminal::{Progress, argument, name};
use tokio::{runtime::Handle, time::timeout};
use units::{MemberId, Term};

use crate::{options::Options, stored};

const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// A download fails after this long without progress.
const PIECE_TIMEOUT: Duration = Duration::from_secs(60);

struct Cluster<'a> {
    session: &'a Session,
    connection: Connection,
    options: &'a Options<'a>,
}

pub fn run(mut host: Host, options: &Options<'_>, session: &Session) -> Outcome {
    if !options.has_endpoints {
        return Err(bad_args("--join needs the restored member's client URL in --endpoints"));
    }

    let (cluster, cluster_id, members) = Cluster::connect(session, options)?;
    let old_id =
        host.directory.log_ids().filter(|ids| ids.cluster_id() == cluster_id).map(|ids| ids.member_id());
    let joined = members.iter().find(|member| old_id == Some(MemberId(member.id)));
    let has_moved = |member: &pb::Member| !host.peer_urls.is_empty() && member.peer_ur_ls != host.peer_urls;

    let check_urls = |host: &Host| {
        Handle::current().block_on(cluster.changes(host).check_new_member(&members, options.is_forced))
    };
    if joined.is_some_and(|member| member.is_learner && has_moved(member)) {
        check_urls(&host)?;
    }

    let id = match joined {
        Some(member) if !member.is_learner => {
            let urls = name(member.peer_ur_ls.join(","));
            let finding = format!("{} is already a voting member of this cluster, at {urls}.", host.label());
            return match has_moved(member) {
                true => Err(refused(format!(
                    "{finding} To move it, use `etcdctl member update {:x}`.",
                    member.id
                ))),
                false => write_line(&format!("{finding} Start it if it is down.")),
            };
        }
        Some(_) if options.confirmation == Confirmation::DryRun => {
            return write_line("Dry run: this learner has its data, and waits for its promotion.");
        }
        Some(member) => {
            if has_moved(member) {
                cluster.move_learner(MemberId(member.id), &host)?;
            }
            MemberId(member.id)
        }
        None => {
            let own = Source::of_host(&host.directory)?;
            host.identify(&running::known_members(&own))?;
            Handle::current().block_on(host.check_stopped(options.is_forced))?;
            check_peer_urls_free(&host, &members)?;
            check_urls(&host)?;
            host.check_writable()?;
            options.read.work_dir.check()?;
            cluster.check_endpoints()?;
            cluster.show_losses(&own)?;
            // SMB cannot move the old data aside while it is open.
            drop(own);

            let urls = name(host.peer_urls.join(","));
            write_line(&format!(
                "{} joins the cluster {cluster_id:x}, at {urls}. Any old data is kept in the directory aside.",
                host.label()
            ))?;
            if !confirm("Join?", options.confirmation)? {
                return Ok(());
            }
            cluster.add_and_seed(&host, cluster_id)?
        }
    };

    write_line(&format!(
        "Start {} now, as usual. Waiting for it to catch up and become a voting member ...",
        host.label()
    ))?;
    Handle::current().block_on(cluster.changes(&host).promote_when_ready(id.0))
}

/// Only a learner that has never run can be given new data. Any other member would forget what it has acknowledged.
fn check_peer_urls_free(host: &Host, members: &[pb::Member]) -> Outcome {
    let has_address = |member: &&pb::Member| member.peer_ur_ls.iter().any(|url| host.peer_urls.contains(url));
    match members.iter().find(has_address) {
        Some(member) if !member.is_learner || !member.client_ur_ls.is_empty() => Err(refused(format!(
            "the member {id:x} has the peer URLs {} already. Check --peer-urls. If that member's data is lost, first run \
             `etcdctl member remove {id:x}`.",
            name(member.peer_ur_ls.join(",")),
            id = member.id
        ))),
        _ => Ok(()),
    }
}

fn check_not_corrupt(facts: &Survivor) -> Outcome {
    if facts.suspects.iter().all(|id| *id != MemberId::NONE && facts.peer(*id).is_none()) {
        return Ok(());
    }
    Err(refused(
        "the data of a member at --endpoints differs from the majority's, or the CORRUPT alarm is raised. Run `quorate doctor` first.",
    ))
}

impl<'a> Cluster<'a> {
    /// Also returns the cluster's ID and members. It asks only once, so that wrong endpoints fail within `--command-timeout`.
    fn connect(
        session: &'a Session,
        options: &'a Options<'a>,
    ) -> Result<(Cluster<'a>, u64, Vec<pb::Member>), Failure> {
        let client = Handle::current().block_on(session.client())?;
        let call =
            client.call(&method::MEMBER_LIST, session.call(), pb::MemberListRequest { linearizable: true });
        let list = Handle::current().block_on(call).map_err(exit::with(exit::ERROR))?;

        let cluster = Cluster { session, connection: Connection::new(session.clone(), client), options };
        Ok((cluster, list.header.unwrap_or_default().cluster_id, list.members))
    }

    fn changes(&self, host: &Host) -> Replacement<'_> {
        Replacement::for_new_member(&self.connection, host.peer_urls.clone())
    }

    /// A second copy of wrong data could outvote the right one.
    fn check_endpoints(&self) -> Outcome {
        for endpoint in &self.session.config.endpoints {
            let page = Handle::current().block_on(running::anonymous_page(self.session, endpoint, log::PATH));
            if let Some(facts) = page.ok().and_then(|page| serde_json::from_str(&page.body).ok()) {
                check_not_corrupt(&facts)?;
            }
        }
        Ok(())
    }

    fn move_learner(&self, id: MemberId, host: &Host) -> Outcome {
        let request = pb::MemberUpdateRequest { id: id.0, peer_ur_ls: host.peer_urls.clone() };
        let call = self.connection.call(&method::MEMBER_UPDATE, request);
        Handle::current().block_on(call).map(drop).map_err(refused)
    }

    /// Says what this host has and the cluster lacks. Refuses unless the operator has given that up in a restore.
    fn show_losses(&self, own: &[Source]) -> Outcome {
        for Source { name, damage, .. } in own {
            if let Some(damage) = damage {
                write_line(&format!(
                    "{} is corrupted, and may have had later writes: {}",
                    argument(name),
                    damage.text
                ))?;
            }
        }
        own.iter().filter_map(report::disputed).try_for_each(|text| write_line(&text))?;

        let stored = || own.iter().filter_map(|source| Some((&source.name, source.data.as_ref()?)));
        if stored().all(|(_, data)| data.is_blank()) {
            return Ok(());
        }

        let (cluster, _copy) = self.snapshot()?;
        let is_guess = cluster.origin.as_ref().is_some_and(|origin| origin.is_unconfirmed);
        for (name, data) in stored() {
            if let Some(text) = report::other_users(&cluster, name, data) {
                write_line(&text)?;
            }

            let loss = choice::loss(&cluster, data);
            let Some(text) = report::outcome(&cluster, name, data, loss, is_guess) else { continue };
            write_line(&text)?;

            if self.options.is_forced || choice::was_given_up(&cluster, data) {
                continue;
            }
            if is_guess && matches!(loss, Loss::Unproven { .. }) {
                return Err(refused(format!(
                    "{} seems to be an earlier state of the restored data. But it could be newer, because \
                     the restore could not check its source against any member's data.\n\
                     If the old cluster was neither rolled back nor started empty after that source was \
                     written, add --force.\n\
                     Otherwise stop the restored cluster, and repeat the restore on this host. That \
                     discards the writes since the first restore.",
                    argument(name)
                )));
            }
            if loss > Loss::Overruled {
                let restored = cluster.origin.as_ref().map_or(&cluster.point, |origin| &origin.point);
                return Err(refused(format!(
                    "{} has newer or different data than the restored cluster, and the restore did not list \
                     this data as discarded. It is at revision {}, and the restored data is at {}.\n\
                     To keep this data, stop the restored cluster, and repeat the restore on this host. \
                     That discards the writes since the first restore.\n\
                     To join anyway, and move this data to the directory aside, add --force.",
                    argument(name),
                    data.revision(),
                    restored.old_revision
                )));
            }
        }
        Ok(())
    }

    /// Adds the learner, and writes its data. Returns its ID.
    fn add_and_seed(&self, host: &Host, cluster_id: u64) -> Result<MemberId, Failure> {
        let id = self.add_learner(host)?;
        let unfinished = |_: &Failure| {
            complain!("The learner {id:x} stays in the cluster. Run this command again to continue.")
        };
        let (snapshot, _copy) = self.snapshot().inspect_err(unfinished)?;
        Handle::current().block_on(host.check_stopped(self.options.is_forced)).inspect_err(unfinished)?;

        let mut remains = snapshot.remains.expect("it is a file");
        remains.survivor.cluster_id = cluster_id;
        remains.survivor.member_id = id;
        host.replace_data(move |disk, layout, on_progress| {
            recover::prepare_joined(disk, layout, remains, on_progress)
        })
        .inspect_err(unfinished)?;
        Ok(id)
    }

    /// A cluster takes one learner at a time, so hosts that join together wait for each other.
    fn add_learner(&self, host: &Host) -> Result<MemberId, Failure> {
        let mut awaited = None;
        let mut refusal = None;
        loop {
            let members = Handle::current().block_on(self.changes(host).members())?;
            check_peer_urls_free(host, &members)?;
            if let Some(own) = members.iter().find(|member| member.peer_ur_ls == host.peer_urls) {
                return Ok(MemberId(own.id));
            }

            match (members.iter().find(|member| member.is_learner), refusal.take()) {
                (Some(other), _) => {
                    if awaited.replace(other.id) != Some(other.id) {
                        complain!(
                            "Waiting until the learner at {} is promoted. If it will never be promoted, run \
                             `etcdctl member remove {:x}`.",
                            name(other.peer_ur_ls.join(",")),
                            other.id
                        );
                    }
                    thread::sleep(POLL_INTERVAL);
                }
                (None, Some(refusal)) => return Err(refusal),
                (None, None) => refusal = Handle::current().block_on(self.changes(host).add()).err(),
            }
        }
    }

    /// Returns the cluster's data, and the source that keeps its file.
    fn snapshot(&self) -> Result<(Data, Source), Failure> {
        let dir = self.options.read.work_dir.check()?;
        let copy = Scratch::new(&dir).map_err(refused)?;
        Handle::current().block_on(self.download(&copy))?;
        let mut source = stored::file(&copy.path().display().to_string())?;
        source.copy = Some(copy);

        match source.data.take() {
            Some(data) if data.facts.last.term > Term::ZERO => {
                check_not_corrupt(&data.facts).map(|()| (data, source))
            }
            Some(_) => Err(refused(
                "a snapshot of etcd 3.4 has no term; use `etcdctl member add` (docs/static.md#add-a-member)",
            )),
            None => Err(refused("the cluster's snapshot is corrupted")),
        }
    }

    async fn download(&self, copy: &Scratch) -> Outcome {
        let failed = |error: client::Error| refused(format!("cannot get the cluster's snapshot: {error}"));
        let client = self.connection.client();
        let open =
            ServerStream::open(&client, &method::SNAPSHOT, CallOptions::default(), pb::SnapshotRequest {});
        let mut stream = timeout(PIECE_TIMEOUT, open)
            .await
            .unwrap_or(Err(client::Error::DeadlineExceeded))
            .map_err(failed)?;

        let mut progress = Progress::bytes("reading the cluster's snapshot", 0);
        let mut done = 0;
        while let Some(piece) = timeout(PIECE_TIMEOUT, stream.next())
            .await
            .unwrap_or(Err(client::Error::DeadlineExceeded))
            .map_err(failed)?
        {
            copy.append(&piece.blob).map_err(refused)?;
            done += piece.blob.len() as u64;
            progress.set(done, done + piece.remaining_bytes);
        }
        Ok(())
    }
}
