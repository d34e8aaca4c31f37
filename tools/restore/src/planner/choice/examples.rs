//! Sources for the tests, made of real files from a few words.

use data_dir::{DataDir, Layout};
use std::{path::Path, sync::Arc};

use disk::{Disk, RealDisk};
use member::restart::{
    self, Bootstrap, InitialMember, NewCluster, Opened,
    recover::{self, Founder, Origin, RecoveryPoint},
};
use mvcc::CompactionStep;
use proto::{Message as _, etcdserverpb as pb, raftpb};
use units::{Index, MemberId, Term};

use crate::planner::{Damage, Data, Directory, Kind, Source};

/// A restore raises the revision by this much.
const REVISION_MARGIN: i64 = 1000;

/// Builds a source in `dir` from `FORM: HISTORY`.
///
/// The form begins with `own`, `member`, `running`, `file` or `backup`, which is the [`Kind`]. These words may follow:
///
/// | word | the source |
/// |---|---|
/// | `foreign` | is of a cluster with other IDs |
/// | `etcdutl` | has a log that `etcdutl snapshot restore` has begun |
/// | `outvoted` | was contradicted by a majority |
/// | `cut` | is damaged, and its end is unknown |
/// | `worn` | is damaged, but is known to have had no later entry |
/// | `unreadable` | is damaged, and has no data |
///
/// The history begins in a new cluster of three members. Its words are:
///
/// | word | effect |
/// |---|---|
/// | `KEY=VALUE`, `-KEY` | a put, a deletion |
/// | `KEY=VALUE?` | a put that is logged, but not known to be committed |
/// | `role`, `lease` | a change that raises no revision |
/// | `compact` | a compaction at the present revision |
/// | `elect` | a new term, and its leader's empty entry |
/// | `restore`, `rollback` | `quorate restore` from this data, as the newest source or in spite of a newer one |
pub fn source(dir: &Path, text: &str) -> Source {
    let (form, history) = text.split_once(':').expect("a form and a history");
    let form: Vec<&str> = form.split(' ').collect();
    let directory = Directory { data: dir.display().to_string(), wal: None };
    write_history(&directory.layout(), if form.contains(&"foreign") { "foreign" } else { "token" }, history);

    let file = |kind| {
        let data = recover::read_file(&RealDisk, &directory.layout().backend()).and_then(Data::of_files);
        Source { data: Some(data.unwrap()), ..Source::new(text, kind) }
    };
    let member = |kind| Source::directory(&directory, kind).unwrap();
    let mut source = match form[0] {
        "own" => member(Kind::Own),
        "member" => member(Kind::Directory),
        "running" => Source::running(text, member(Kind::Own).data.unwrap().facts),
        "file" => file(Kind::File),
        "backup" => file(Kind::Backup),
        other => panic!("{other} is no kind of source"),
    };
    assert_eq!(source.damage.as_ref().map(|damage| &damage.text), None, "{text}");

    for word in &form[1..] {
        let data = source.data.as_mut().unwrap();
        let damage = |end| Some(Damage { text: String::new(), end });
        match *word {
            "foreign" => {}
            "etcdutl" => data.is_from_etcdutl = true,
            "outvoted" => data.facts.suspects.push(data.facts.member_id),
            "cut" => source.damage = damage(None),
            "worn" => source.damage = damage(Some(data.point.last.index)),
            "unreadable" => source = Source { damage: damage(None), ..Source::new(text, source.kind) },
            other => panic!("{other} is no property of a source"),
        }
    }
    source
}

fn write_history(layout: &Layout, token: &str, history: &str) {
    let layout = Layout { segment_bytes: 16 << 10, ..layout.clone() };
    let mut member = Member::open(&layout, token);

    for word in history.split_whitespace() {
        match word {
            "restore" | "rollback" => {
                drop(member);
                restore(&layout, word == "restore");
                member = Member::open(&layout, token);
            }
            "elect" => {
                member.term += 1;
                member.append(Vec::new(), true);
            }
            _ => {
                let request = request(word.trim_end_matches('?'), member.files.state.revision());
                member.append(request.encode_to_vec(), !word.ends_with('?'));
            }
        }
    }
}

fn request(word: &str, revision: i64) -> pb::InternalRaftRequest {
    let mut request = pb::InternalRaftRequest { id: 1, ..Default::default() };
    let bytes = |text: &str| text.to_owned().into();

    if let Some((key, value)) = word.split_once('=') {
        request.put = Some(pb::PutRequest { key: bytes(key), value: bytes(value), ..Default::default() });
    } else if let Some(key) = word.strip_prefix('-') {
        request.delete_range = Some(pb::DeleteRangeRequest { key: bytes(key), ..Default::default() });
    } else {
        match word {
            "role" => request.auth_role_add = Some(pb::AuthRoleAddRequest { name: "role".into() }),
            "lease" => request.lease_grant = Some(pb::LeaseGrantRequest { id: 1, ttl: 60 }),
            "compact" => request.compaction = Some(pb::CompactionRequest { revision, physical: true }),
            other => panic!("{other} is no event"),
        }
    }
    request
}

fn restore(layout: &Layout, is_newest: bool) {
    let disk: Arc<dyn Disk> = Arc::new(RealDisk);
    let old = recover::read_member(&disk, layout).unwrap();
    let revision = old.state.revision() + REVISION_MARGIN;

    let origin = Origin {
        point: RecoveryPoint { revision, ..old.point(&mut |_, _| {}).unwrap() },
        members: old.survivor.members.clone(),
        is_newest,
        ..Origin::default()
    };
    let peer_urls = vec!["http://a:2380".into()];
    let founder = Founder { name: "a".into(), peer_urls, random: 1, revision, origin, label: None };
    recover::prepare_from(&disk, layout, old, founder, &mut |_, _| {}).unwrap().commit(&*disk).unwrap();
}

/// A member without raft, whose database has all committed entries.
struct Member {
    files: Opened,
    term: Term,
    last: Index,
}

impl Member {
    fn open(layout: &Layout, token: &str) -> Member {
        let initial =
            |name: &str| InitialMember { name: name.into(), peer_urls: vec![format!("http://{name}:2380")] };
        let cluster = NewCluster {
            token: token.into(),
            name: "a".into(),
            members: ["a", "b", "c"].map(initial).into(),
        };
        let disk: Arc<dyn Disk> = Arc::new(RealDisk);
        let start = Some(Bootstrap::NewCluster(cluster));
        let mut files =
            restart::open(&DataDir::new(&disk, layout), Default::default(), Default::default(), start)
                .unwrap();

        let entries = std::mem::take(&mut files.log.entries);
        let term = files.log.hard_state.raft_term() + 1;
        let mut member = Member { term, last: files.log.index + entries.len() as u64, files };
        entries.iter().for_each(|entry| member.apply(entry));
        member
    }

    fn append(&mut self, data: Vec<u8>, is_committed: bool) {
        self.last += 1;
        let entry = raftpb::Entry::new(raftpb::EntryType::EntryNormal, self.term, self.last, data.into());
        self.files.wal.append_entry(&entry);

        if is_committed {
            self.files.wal.append_state(&raftpb::HardState::new(self.term, MemberId::NONE, self.last));
            self.apply(&entry);
        }
        self.files.wal.sync().unwrap();
    }

    /// Applies the entry, finishes any compaction, and commits the database.
    fn apply(&mut self, entry: &raftpb::Entry) {
        let Opened { state, committer, .. } = &mut self.files;
        state.apply(entry, &state::Context::default()).unwrap().result.unwrap();

        loop {
            let step = state.compaction_step();
            if let Some(read) = state.compaction_read() {
                state.compaction_walked(read.run().unwrap());
            }
            if let Some(batch) = state.seal() {
                state.committed(committer.commit(&batch).unwrap());
            }
            if matches!(step, CompactionStep::Idle) {
                return;
            }
        }
    }
}
