//! Enumerates the inputs of the decision, and follows each question with every answer.

use crate::{cluster, flags, founders, own_id};
use auto::Beginning;
use data_dir::{
    Admission, Damage, DamageMarker, Data, EarlierCluster, Found, Ids, NewerData, Part, Past, Stage,
    Unfinished,
};
use member::restart::Bootstrap;
use start::{
    Answers, Decision, Fit, Flags, Identity, InitialState, Learned, Listing, Obstacle, Opening, OtherData,
    Peers, Question, Refusal, Step, decide,
};
use std::collections::BTreeSet;
use units::Term;

#[derive(Clone, Debug)]
struct Input {
    flags: Flags,
    found: Found,
    learned: Learned,
}

type Variant = fn(&mut Input);

fn damage(part: Part, is_failed_read: bool) -> Damage {
    Damage { part, evidence: String::new(), is_failed_read }
}

fn mark(input: &mut Input, part: Part, stage: Stage, term: Option<u64>) {
    let members = cluster("").members;
    let admit =
        |term| Admission { member_id: own_id(), cluster_id: 7, term: Term(term), barrier: None, members };
    input.found.repair =
        Some(DamageMarker { damage: damage(part, false), stage, admission: term.map(admit) });
}

fn know_members(input: &mut Input, is_alone: bool) {
    input.found.ids = Some(Ids { member_id: own_id(), cluster_id: 7 });
    input.found.members = founders().members();
    input.found.members.retain(|member| !is_alone || member.id == own_id());
}

/// Every combination of one variant from each list is tried. Facts that never meet in a row share a list.
const DIMENSIONS: &[&[Variant]] = &[
    &[|_| {}, |it| it.flags.state = InitialState::Existing, |it| it.flags.state = InitialState::Auto],
    &[
        |_| {},
        |it| it.found.data = Data::Present,
        |it| it.found.data = Data::Unused,
        |it| it.found.data = Data::LogOnly { is_whole: false },
        |it| it.found.data = Data::LogOnly { is_whole: true },
        |it| it.found.data = Data::DatabaseOnly,
        |it| (it.found.data, it.flags.layout.wal_dir) = (Data::DatabaseOnly, "ssd".into()),
    ],
    &[
        |_| {},
        |it| it.flags.forces_new_cluster = true,
        |it| (it.flags.forces_new_cluster, it.found.was_force_set) = (true, true),
        |it| {
            (it.flags.forces_new_cluster, it.found.was_force_set) = (true, true);
            it.found.partner = founders().members().pop();
        },
    ],
    &[
        |_| {},
        |it| it.found.unfinished = Some(Unfinished::Restore),
        |it| it.found.newer = Some(NewerData("3.9".into())),
        |it| it.found.is_cloned = true,
        |it| it.found.stray = Some(Past::Bootstrap),
        |it| it.found.stray = Some(Past::Empty),
        |it| it.found.stray = Some(Past::Restored),
        |it| it.found.has_users_of_go = true,
    ],
    &[
        |_| {},
        |it| it.found.earlier_cluster = Some(EarlierCluster { evidence: String::new(), file: "f".into() }),
    ],
    &[
        |_| {},
        |it| mark(it, Part::Database, Stage::Found, None),
        |it| mark(it, Part::Log, Stage::NoLog, None),
        |it| mark(it, Part::Log, Stage::Found, Some(2)),
        |it| mark(it, Part::Log, Stage::RemoveOldCopies, Some(0)),
        |it| mark(it, Part::Log, Stage::MoveAside, Some(2)),
        |it| mark(it, Part::Log, Stage::Refill, Some(2)),
    ],
    &[
        |_| {},
        |it| know_members(it, false),
        |it| know_members(it, true),
        |it| (it.flags.repairs_max, it.flags.learners_max) = (0, -1),
        |it| it.found.recent_repairs = 3,
    ],
    &[
        |_| {},
        |it| it.found.unreadable = Some(damage(Part::Database, true)),
        |it| (it.learned.damage, it.learned.has_read_again) = (Some(damage(Part::Database, true)), true),
        |it| it.learned.damage = Some(damage(Part::Log, false)),
    ],
];

fn peers(answers: &mut Answers, started: &[&str], led: Option<&str>) {
    let clusters = started.iter().map(|names| cluster(names)).collect();
    answers.peers = Some(Peers { own_id: own_id(), clusters, led: led.map(cluster) });
}

fn answers_to(question: &Question) -> &'static [fn(&mut Answers)] {
    match question {
        Question::OtherData => &[
            |it| it.other_data = Some(None),
            |it| it.other_data = Some(Some(OtherData::Similar("d ".into()))),
            |it| it.other_data = Some(Some(OtherData::Bitnami("b"))),
        ],
        Question::Partner(_) => &[|it| it.partner = Some(false), |it| it.partner = Some(true)],
        Question::GoVersions(_) => &[
            |it| it.go_versions = Some(Vec::new()),
            |it| it.go_versions = Some(vec![("b".into(), "3.5.0".into()), ("c".into(), "3.7.5".into())]),
        ],
        Question::Assembly => &[|it| {
            it.assembly =
                Some(Beginning { bootstrap: Bootstrap::NewAutoCluster(founders()), remotes: Vec::new() })
        }],
        Question::Peers { .. } => &[
            |it| peers(it, &[], None),
            |it| peers(it, &["", "bc"], None),
            |it| peers(it, &["bc"], Some("bc")),
            |it| peers(it, &["bc", "abc"], Some("bc")),
            |it| {
                peers(it, &["b"], None);
                it.peers.as_mut().unwrap().clusters[0].members.retain(|member| member.name == "b");
            },
        ],
        Question::Founders => &[|it| it.founders = Some(founders())],
        Question::Listing => &[
            |it| it.listing = Some(Listing::Silent(String::new())),
            |it| it.listing = Some(Listing::Unlisted(String::new())),
            |it| it.listing = Some(Listing::Listed { cluster: cluster("bc"), own_id: own_id() }),
            |it| it.listing = Some(Listing::Listed { cluster: cluster("abc"), own_id: own_id() }),
        ],
        Question::Fit(_) => &[
            |it| it.fit = Some(Fit::Fits),
            |it| it.fit = Some(Fit::Incompatible),
            |it| it.fit = Some(Fit::Quota(state::space::QuotaTooLow { quota: 1, database_bytes: 2 })),
        ],
        Question::Lists(_) => {
            &[|it| it.lists = Some(Vec::new()), |it| it.lists = Some(vec![cluster("bc"), cluster("abc")])]
        }
        Question::Identity(_) => &[
            |it| it.identity = Some(Identity::Silent),
            |it| it.identity = Some(Identity::Unlisted { cluster_id: 7 }),
            |it| it.identity = Some(Identity::Known(Ids::default())),
        ],
    }
}

/// The rules that every decision must keep.
fn check(input: &Input, decision: &Decision) {
    let Input { flags, found, learned } = input;
    let Decision::Open(opening) = decision else { return };
    let knows_run = |cluster: &call::peer::Cluster| {
        cluster.members.iter().any(|it| it.name == "a" && !it.client_urls.is_empty())
    };
    let has_run = learned.answers.peers.iter().flat_map(|peers| &peers.clusters).any(knows_run)
        || matches!(&learned.answers.listing, Some(Listing::Listed { cluster, .. }) if knows_run(cluster));

    let is_sound = match opening {
        Opening::Create(Beginning { bootstrap: Bootstrap::NewCluster(_), .. }) => {
            (flags.state, found.data) == (InitialState::New, Data::Missing)
                && found.earlier_cluster.is_none()
                && found.repair.is_none()
                && !has_run
        }
        Opening::Create(Beginning { bootstrap: Bootstrap::Join { .. }, .. }) => {
            let has_leader = learned.answers.peers.as_ref().is_some_and(|peers| peers.led.is_some());
            found.data == Data::Missing && !has_run && (flags.state == InitialState::Existing || has_leader)
        }
        Opening::Create(_) => flags.state == InitialState::Auto && !found.data.has_log(),
        Opening::Resume => found.data.has_log() && found.repair.is_none() && learned.damage.is_none(),
        Opening::Force => {
            let is_meant = !found.was_force_set || learned.answers.partner == Some(true);
            flags.forces_new_cluster && matches!(found.data, Data::Present | Data::Unused) && is_meant
        }
        Opening::FetchDatabase { .. } => {
            flags.repairs_max > found.recent_repairs
                && found.repair.as_ref().is_none_or(|it| it.damage.part == Part::Database)
        }
        Opening::AwaitAdmission { .. } => {
            flags.repairs_max > found.recent_repairs && (!has_run || flags.state == InitialState::Existing)
        }
        Opening::Refill { admission, .. } => admission.flaw(found.ids).is_none(),
    };
    let is_banned = found.is_cloned
        || found.stray == Some(Past::Bootstrap)
        || found.stray == Some(Past::Empty) && !matches!(opening, Opening::Force);
    assert!(
        is_sound && !is_banned && found.unfinished.is_none() && found.newer.is_none(),
        "{decision:?} for {input:#?}"
    );
}

fn explore(input: &Input, questions: usize, visit: &mut impl FnMut(&Decision)) {
    let decision = decide(&input.flags, &input.found, &input.learned);
    check(input, &decision);
    let Decision::Ask(question) = &decision else { return visit(&decision) };

    assert!(questions < 6, "the start repeats {question:?}");
    for answer in answers_to(question) {
        let mut next = input.clone();
        answer(&mut next.learned.answers);
        explore(&next, questions + 1, visit);
    }
}

fn enumerate(input: &Input, dimensions: &[&[Variant]], visit: &mut impl FnMut(&Decision)) {
    let [variants, rest @ ..] = dimensions else { return explore(input, 0, visit) };
    for variant in *variants {
        let mut next = input.clone();
        variant(&mut next);
        enumerate(&next, rest, visit);
    }
}

/// The name by which the table of `ARCHITECTURE.md` calls a decision.
fn name(decision: &Decision) -> String {
    let variant =
        |text: String| text.split(|letter: char| !letter.is_alphabetic()).next().unwrap().to_owned();
    variant(match decision {
        Decision::Ask(_) => unreachable!("every question is answered"),
        Decision::Take(step) => format!("{step:?}"),
        Decision::Refuse(refusal) if let Refusal::Unrepaired { obstacle, .. } = **refusal => {
            format!("{obstacle:?}")
        }
        Decision::Refuse(refusal) => format!("{refusal:?}"),
        Decision::Open(opening) => format!("{opening:?}"),
    })
}

#[test]
fn every_input_keeps_the_rules_and_the_table_names_every_decision() {
    let mut reached = BTreeSet::new();
    let mut kinds = std::collections::HashSet::new();
    let input =
        Input { flags: flags(InitialState::New), found: Found::default(), learned: Learned::default() };
    enumerate(&input, DIMENSIONS, &mut |decision| {
        use std::mem::discriminant as kind;
        let kind = match decision {
            Decision::Ask(_) => unreachable!("every question is answered"),
            Decision::Take(step) => (Some(kind::<Step>(step)), None, None, None),
            Decision::Open(opening) => (None, Some(kind(opening)), None, None),
            Decision::Refuse(refusal) => match &**refusal {
                Refusal::Unrepaired { obstacle, .. } => (None, None, Some(kind::<Obstacle>(obstacle)), None),
                refusal => (None, None, None, Some(kind(refusal))),
            },
        };
        if kinds.insert(kind) {
            reached.insert(name(decision));
        }
    });

    let page = include_str!("../../../../ARCHITECTURE.md");
    let (_, section) = page.split_once("### Will this member start?").unwrap();
    let rows =
        section.lines().skip_while(|line| !line.starts_with("|---")).take_while(|line| line.starts_with('|'));
    let cells = rows.filter_map(|row| row.trim_end_matches('|').rsplit('|').next());
    let listed: BTreeSet<String> =
        cells.flat_map(|cell| cell.split('`').skip(1).step_by(2)).map(str::to_owned).collect();
    assert_eq!(reached, listed);
}
