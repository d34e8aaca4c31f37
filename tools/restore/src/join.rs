//! `--join`: makes another host a member of the restored cluster.
//!
//! It adds a learner, and writes the cluster's snapshot as that member's data. So the member starts with its usual flags,
//! whatever they say about the cluster. Each step finds out whether an earlier run has done it.
//!
//! The command keeps running until it has promoted the learner. A voter that is added before its start would stop the
//! cluster.

use std::{thread, time::Duration};

use client::{CallOptions, Client, ServerStream, method};
use cobra::{
    complain,
    exit::{self, Failure, Outcome, write_line},
    flag::Flags,
};
use ctl::{Replacement, Session};
use follow::Scratch;
use member::restart::recover::{self, Origin, Remains};
use proto::etcdserverpb as pb;
use terminal::{Progress, argument, name};
use tokio::{runtime::Handle, time::timeout};

use crate::{
    dialogue::{bad_args, confirm, refused},
    host::Host,
    running,
    source::{Kind, Source},
};

const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// A download fails after this long without progress.
const PIECE_TIMEOUT: Duration = Duration::from_secs(60);

struct Cluster<'a> {
    session: &'a Session,
    client: Client,
    flags: &'a Flags,
}

pub fn run(mut host: Host, flags: &Flags, session: &Session) -> Outcome {
    if !flags.changed("endpoints") && !flags.changed("discovery-srv") {
        return Err(bad_args("--join needs the restored member's client URL in --endpoints"));
    }
    let cluster = Cluster { session, client: Handle::current().block_on(session.client())?, flags };
    let (cluster_id, members) = cluster.members()?;
    let old_ids = host.old_ids();
    let id = match members.iter().find(|member| old_ids == Some((member.id, cluster_id))) {
        Some(member) if !member.is_learner => {
            return write_line(&format!(
                "{} is a voter of this cluster already. Start it if it is down.",
                host.label()
            ));
        }
        Some(_) if flags.bool("dry-run") => {
            return write_line("Dry run: only the promotion of this learner is left.");
        }
        Some(member) => member.id,
        None => {
            let own = Source::directory(&host.directory, Kind::Own)?;
            host.identify(&running::known_members(std::slice::from_ref(&own)))?;
            host.check_stopped()?;
            check_place(&host, &members)?;
            cluster.check_not_newer(&own, &members)?;
            if let Some(damage) = &own.damage {
                write_line(&format!(
                    "{} is damaged, and may have had later writes: {}",
                    argument(&own.name),
                    damage.text
                ))?;
            }
            let urls = name(host.peer_urls.join(","));
            write_line(&format!(
                "{} joins the cluster {cluster_id:x}, at {urls}. Any old data is kept aside.",
                host.label()
            ))?;
            if !confirm("Join?", flags)? {
                return Ok(());
            }
            cluster.take_in(&host, cluster_id)?
        }
    };
    write_line(&format!("Start {} now, as usual. Waiting for it, to give it its vote ...", host.label()))?;
    Handle::current().block_on(cluster.changes(&host).promote_when_ready(id))
}

/// Only a learner that has never run can be given new data. Any other member would forget what it has acknowledged.
fn check_place(host: &Host, members: &[pb::Member]) -> Outcome {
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

impl Cluster<'_> {
    fn members(&self) -> Result<(u64, Vec<pb::Member>), Failure> {
        let call = self.client.call(
            &method::MEMBER_LIST,
            self.session.call(),
            pb::MemberListRequest { linearizable: true },
        );
        let list = Handle::current().block_on(call).map_err(exit::with(exit::ERROR))?;
        Ok((list.header.unwrap_or_default().cluster_id, list.members))
    }

    fn changes(&self, host: &Host) -> Replacement {
        Replacement::of_nobody(self.session.clone(), self.client.clone(), host.peer_urls.clone())
    }

    /// Refuses to set data aside that the restore has not seen, and would have preferred.
    fn check_not_newer(&self, own: &Source, members: &[pb::Member]) -> Outcome {
        let Some(facts) = own.facts.as_ref().filter(|_| !own.is_blank() && !self.flags.bool("force")) else {
            return Ok(());
        };
        // The data is from this very cluster, as after an earlier attempt to join.
        if members.iter().any(|member| facts.peer(member.id).is_some()) {
            return Ok(());
        }
        let Some(Origin { point, members: old_members }) =
            self.snapshot()?.remains.as_ref().and_then(Remains::origin)
        else {
            return Ok(());
        };
        let may_be_same =
            point.cluster_id == facts.cluster_id || point.cluster_id == 0 || facts.cluster_id == 0;
        // A database of etcd 3.4 has no term.
        let has_terms = point.last.term > 0 && facts.last.term > 0;
        let is_newer = if has_terms { facts.last > point.last } else { facts.last.index > point.last.index };
        // A salvaged snapshot lists no members, and may lack any of the writes up to its end.
        let is_fuller = old_members.is_empty() && own.revision >= point.old_revision;
        if point.is_choice || !may_be_same || !(is_newer || is_fuller) {
            return Ok(());
        }
        let better = if is_newer { "is newer" } else { "may be more complete" };
        Err(refused(format!(
            "{} {better} than what was restored: it has revision {} and log index {}, against {} and {}.\nTo keep it, stop the \
             restored cluster, and repeat the restore on this host; that gives up the writes since the restore.\nTo set it \
             aside instead, add --force.",
            argument(&own.name),
            own.revision,
            facts.last.index,
            point.old_revision,
            point.last.index
        )))
    }

    /// Adds the learner, and writes its data. Returns its ID.
    fn take_in(&self, host: &Host, cluster_id: u64) -> Result<u64, Failure> {
        let id = self.add_learner(host)?;
        let unfinished = |_: &Failure| {
            complain!("The learner {id:x} stays in the cluster. Run this command again to go on.")
        };
        let mut snapshot = self.snapshot().inspect_err(unfinished)?;
        let mut remains = snapshot.remains.take().expect("it is intact");
        remains.survivor.cluster_id = cluster_id;
        remains.survivor.member_id = id;
        host.replace_data(move |disk, layout| recover::prepare_joined(disk, layout, &remains))
            .inspect_err(unfinished)?;
        Ok(id)
    }

    /// A cluster takes one learner at a time, so hosts that join together wait for each other.
    fn add_learner(&self, host: &Host) -> Result<u64, Failure> {
        let (mut awaited, mut refusal) = (None, None);
        loop {
            let (_, members) = self.members()?;
            check_place(host, &members)?;
            if let Some(own) = members.iter().find(|member| member.peer_ur_ls == host.peer_urls) {
                return Ok(own.id);
            }
            match (members.iter().find(|member| member.is_learner), refusal.take()) {
                (Some(other), _) => {
                    if awaited.replace(other.id) != Some(other.id) {
                        complain!(
                            "Waiting until the learner at {} votes, or is removed ...",
                            name(other.peer_ur_ls.join(","))
                        );
                    }
                    thread::sleep(POLL_INTERVAL);
                }
                (None, Some(refusal)) => return Err(refusal),
                (None, None) => refusal = Handle::current().block_on(self.changes(host).add()).err(),
            }
        }
    }

    fn snapshot(&self) -> Result<Source, Failure> {
        let dir = follow::flags::work_dir(self.flags)?;
        let copy = Scratch::new(&dir).map_err(refused)?;
        Handle::current().block_on(self.download(&copy))?;
        let source = Source::file(&copy.path().display().to_string(), &dir)?;
        match &source.facts {
            Some(facts) if facts.last.term > 0 => Ok(source),
            Some(_) => {
                Err(refused("a snapshot of etcd 3.4 has no term; use `etcdctl member add` (docs/members.md)"))
            }
            None => Err(refused("the cluster's snapshot is damaged")),
        }
    }

    async fn download(&self, copy: &Scratch) -> Outcome {
        let failed = |error: client::Error| refused(format!("cannot get the cluster's snapshot: {error}"));
        let open = ServerStream::open(
            &self.client,
            &method::SNAPSHOT,
            CallOptions::default(),
            pb::SnapshotRequest {},
        );
        let mut stream = timeout(PIECE_TIMEOUT, open)
            .await
            .unwrap_or(Err(client::Error::DeadlineExceeded))
            .map_err(failed)?;
        let (mut progress, mut done) = (Progress::bytes("reading the cluster's snapshot", 0), 0);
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
