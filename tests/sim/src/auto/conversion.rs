//! Plays the operator who converts members from Go etcd to `auto`.
//!
//! A member without `auto` stands for the Go member. At the conversion its database loses what Go does not store.

use super::{AutoWorld, ELECTION, Event, hosts::Presence, safety::ensure};
use crate::{boot, schedule::MS, simulation::Simulation};
use auto::Beginning;
use backend::{Bucket, Buffer, Committer};
use member::restart::{Bootstrap, InitialMember, NewCluster};
use state::Membership;
use std::error::Error;
use units::MemberId;

impl AutoWorld {
    /// True if every member runs and knows that it has `auto`. No fact is lost then if one member forgets it.
    pub(super) fn may_convert(&self) -> bool {
        let is_up = |slot: usize| !self.hosts[slot].lacks_auto && self.is_published(slot);
        self.current.is_some() && self.members().all(|member| self.host_of(member.id).is_some_and(is_up))
    }

    /// Restarts a member as a Go member, and converts it soon afterwards.
    pub(super) fn begin_conversion(&mut self, slot: usize) {
        self.env.tell(format_args!("m{slot} will run Go etcd for a while."));
        self.hosts[slot].lacks_auto = true;
        self.restart(slot, ELECTION);
        self.env.after(ELECTION, 4 * ELECTION, Event::Convert(slot));
    }

    pub(super) fn convert(&mut self, slot: usize) {
        let host = &self.hosts[slot];
        if self.env.closing || !host.lacks_auto || host.presence != Presence::Present {
            return;
        }
        if !self.is_published(slot) {
            return self.env.after(100 * MS, ELECTION, Event::Convert(slot));
        }
        self.crash(slot);
        let result = self.forget_auto(slot).map_err(|error| format!("the conversion failed: {error}"));
        self.check(result);
        self.env.tell(format_args!("m{slot} is converted to auto."));
        self.hosts[slot].lacks_auto = false;
        self.env.start_after(MS, ELECTION, slot);
    }

    /// Clears the mark in the rows of the members that have started, and can therefore tell.
    fn forget_auto(&self, slot: usize) -> Result<(), Box<dyn Error>> {
        let disk = self.data_dir(slot).disk;
        let mut committer = Committer::open(disk, &boot::layout().backend(), boot::bolt_options())?;
        let read_tx = committer.reader();
        let stored = Membership::restore(&read_tx, usize::MAX)?;
        let mut buffer = Buffer::new(read_tx.clone());
        for member in stored.iter().filter(|member| member.is_started() && self.host_of(member.id).is_some())
        {
            let key = format!("{:x}", member.id);
            let row = read_tx.get(Bucket::Members.name(), key.as_bytes())?.ok_or("a member has no row")?;
            let row = String::from_utf8_lossy(&row).replace(r#","quorateAuto":true"#, "");
            buffer.put(Bucket::Members, key.into(), row.into());
        }
        buffer.seal().map_or(Ok(()), |batch| Ok(committer.commit_unlogged(&batch)?))
    }

    /// True if all running members of the cluster know that the member on `slot` has `auto`, or do not list it.
    pub(super) fn is_known_as_auto(&self, slot: usize) -> bool {
        let identity = self.hosts[slot].identity;
        let peers = self.present().filter(|peer| self.hosts[*peer].identity.cluster == identity.cluster);
        let listed = peers.filter_map(|peer| self.env.member(peer)?.state().members().get(identity.member));
        identity.member == MemberId::NONE || listed.into_iter().all(|member| member.attributes.is_auto)
    }

    /// Founds a cluster by plain flags, converts its members in turn, and then destroys each of them.
    pub(super) fn convert_static_cluster(&mut self) -> Result<(), String> {
        let slots = [(); 3].map(|()| self.add_host(None, None));
        let initial = |slot: &usize| InitialMember {
            name: self.hosts[*slot].name.clone(),
            peer_urls: vec![self.hosts[*slot].url.clone()],
        };
        let members: Vec<_> = slots.iter().map(initial).collect();
        for slot in slots {
            let name = self.hosts[slot].name.clone();
            let cluster = NewCluster { token: "static".into(), name, members: members.clone() };
            self.hosts[slot].lacks_auto = true;
            let beginning = Beginning { bootstrap: Bootstrap::NewCluster(cluster), remotes: Vec::new() };
            self.start_member(slot, Some(beginning)).map_err(|error| error.to_string())?;
            let record = self.new_cluster();
            self.clusters.entry(self.hosts[slot].identity.cluster).or_insert(record);
        }
        self.await_write()?;
        for slot in slots {
            // The database must hold the attributes, or the log would bring them back.
            self.run_for(2 * ELECTION);
            self.convert(slot);
            self.cue("the conversion", |world| !world.hosts[slot].lacks_auto && world.is_published(slot))?;
        }
        for slot in slots {
            self.await_whole()?;
            self.replace(slot, Presence::Destroyed);
        }
        self.await_whole()?;
        ensure(self.voters().iter().all(|slot| !slots.contains(slot)), || "an old member stays".into())
    }
}
