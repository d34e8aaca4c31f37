//! The rows of a member without data.
//!
//! A member that has lost its data must not simply start again under the same ID, because it has forgotten its vote and the
//! entries that it acknowledged. A member list proves an earlier run if it has the member's client URLs.

use super::{Case, Row, answer};
use crate::{Fit, Listing, Opening, OtherData, Peers, Question, Refusal};
use auto::Beginning;
use call::peer::{Cluster, Member};
use data_dir::{Damage, EarlierCluster, Part};
use member::restart::Bootstrap;
use units::MemberId;

fn has_run(member: &Member) -> bool {
    !member.client_urls.is_empty()
}

fn others(cluster: &Cluster, own_id: MemberId) -> Vec<Member> {
    cluster.members.iter().filter(|member| member.id != own_id).cloned().collect()
}

fn join(cluster: &Cluster, member_id: MemberId) -> Opening {
    let bootstrap = Bootstrap::Join { member_id, cluster_id: cluster.id };
    Opening::Create(Beginning { bootstrap, remotes: others(cluster, member_id) })
}

impl Case<'_> {
    /// The rows of `--initial-cluster-state=new`.
    pub(super) fn bootstrap(&self) -> Row<Opening> {
        let answers = &self.learned.answers;
        self.check_other_data()?;
        self.check_learners(0)?;

        let needs_leader = self.found.earlier_cluster.is_some();
        let peers = answer(&answers.peers, || Question::Peers { needs_leader })?;
        self.check_peers(peers)?;

        let Some(EarlierCluster { evidence, file }) = self.found.earlier_cluster.clone() else {
            let bootstrap = Bootstrap::NewCluster(answer(&answers.founders, || Question::Founders)?.clone());
            return Ok(Opening::Create(Beginning { bootstrap, remotes: Vec::new() }));
        };

        // Only a cluster that has a leader outweighs the evidence, or two emptied hosts would serve an empty store. The member
        // joins it with an empty log. The entries of a bootstrap would pass for the log of a restore, which lacks the keys.
        let awaits =
            |cluster: &&Cluster| cluster.members.iter().any(|it| it.id == peers.own_id && !has_run(it));
        match peers.led.as_ref().filter(awaits) {
            Some(cluster) => Ok(join(cluster, peers.own_id)),
            None => Err(Refusal::EarlierCluster { evidence, file }.into()),
        }
    }

    /// Refuses if a peer knows this member from an earlier run, or already serves a cluster without it.
    fn check_peers(&self, peers: &Peers) -> Row<()> {
        // A restore changes the IDs, so the peer URLs count too.
        let is_own = |it: &&Member| {
            it.id == peers.own_id || it.peer_urls.iter().any(|url| self.flags.peer_urls.contains(url))
        };
        for cluster in &peers.clusters {
            if let Some(&Member { id, .. }) = cluster.members.iter().filter(is_own).find(|it| has_run(it)) {
                self.remember_run(id)?;
                return Err(Refusal::Bootstrapped { id, cluster: cluster.clone() }.into());
            }
        }

        // After a restore, the surviving member lists only itself.
        let is_listed = |url: &&String| self.flags.seeds.iter().any(|urls| urls.contains(url));
        let strangers = peers.clusters.iter().filter(|cluster| !cluster.members.iter().any(|it| is_own(&it)));
        let serving = strangers.flat_map(|cluster| &cluster.members).filter(|it| has_run(it));
        match serving.flat_map(|it| &it.peer_urls).find(is_listed) {
            Some(url) => {
                self.remember(|| format!("its peer {url} has served a cluster without this member"))?;
                Err(Refusal::PeerServes(url.clone()).into())
            }
            None => Ok(()),
        }
    }

    /// The rows of `--initial-cluster-state=existing`. Only this state lets a static member resync, because an empty directory
    /// may be a volume that is not mounted.
    pub(super) fn join(&self) -> Row<Opening> {
        let answers = &self.learned.answers;
        self.check_learners(0)?;
        let (cluster, own_id) = match answer(&answers.listing, || Question::Listing)? {
            Listing::Silent(text) => return Err(Refusal::NoAnswer(text.clone()).into()),
            Listing::Unlisted(text) => return Err(Refusal::Unlisted(text.clone()).into()),
            Listing::Listed { cluster, own_id } => (cluster, *own_id),
        };

        match answer(&answers.fit, || Question::Fit(others(cluster, own_id)))? {
            Fit::Incompatible => return Err(Refusal::Incompatible.into()),
            Fit::Quota(error) => return Err(Refusal::Quota(*error).into()),
            Fit::Fits => self.check_learners(cluster.members.iter().filter(|it| it.is_learner).count())?,
        }

        // The peer that has answered first may be behind.
        let knows = |list: &Cluster| {
            list.id == cluster.id && list.members.iter().any(|it| it.id == own_id && has_run(it))
        };
        if !knows(cluster)
            && !answer(&answers.lists, || Question::Lists(others(cluster, own_id)))?.iter().any(knows)
        {
            return Ok(join(cluster, own_id));
        }
        self.remember_run(own_id)?;
        let evidence = format_args!("member {own_id:x} has been started before, and its data is gone");
        self.repair(&Damage::new(Part::Log, &self.flags.layout, evidence), false)
    }

    /// The rows of `--initial-cluster-state=auto`.
    pub(super) fn assemble(&self) -> Row<Opening> {
        self.check_other_data()?;
        Ok(Opening::Create(answer(&self.learned.answers.assembly, || Question::Assembly)?.clone()))
    }

    /// Keeps a member from bootstrapping beside its own data, because of a slip in `--data-dir`.
    fn check_other_data(&self) -> Row<()> {
        match answer(&self.learned.answers.other_data, || Question::OtherData)?.clone() {
            Some(OtherData::Similar(meant)) => {
                Err(Refusal::OtherDataDir { given: self.flags.layout.data_dir().to_owned(), meant }.into())
            }
            Some(OtherData::Bitnami(path)) => Err(Refusal::BitnamiData(path).into()),
            None => Ok(()),
        }
    }

    fn check_learners(&self, learners: usize) -> Row<()> {
        if learners as i64 > self.flags.learners_max { Err(Refusal::TooManyLearners.into()) } else { Ok(()) }
    }

    fn remember_run(&self, id: MemberId) -> Row<()> {
        self.remember(|| format!("a peer has reported that member {id:x} had run before"))
    }
}
