use super::*;
use state::member::Attributes;
use units::{MemberId, Time};

fn auto(size: usize) -> Auto {
    Auto {
        name: "m1".into(),
        peer_urls: urls(1),
        cluster_token: String::new(),
        verifies_peers: true,
        size,
        replace_after_ms: Some(300_000),
        election_ms: 1000,
        release: state::Options::default().release,
        quota_bytes: None,
    }
}

fn urls(number: u64) -> Vec<String> {
    vec![format!("http://h{number}:2380")]
}

/// Inspects a cluster with one letter per member: V current voter, R current and reserved, s silent for ten seconds, d dead,
/// g dead and not under `auto`, L current learner, l lagging learner, h with a disk that has hung for
/// ten seconds, F current but in a long crash loop, f learner with a disk that has hung for long.
/// G is a current Go voter, and B a current voter with the size 5. u and v are a learner and a voter that an operator has added
/// long ago, and never started. The first member leads. One applicant waits at the address of `applicant`.
/// p is silent for ten seconds and has a placeholder URL; P has one too, but is current.
/// X is a leaving voter that is current, x one that is silent for ten seconds; K and k are such learners.
pub fn inspect<R>(cluster: &str, applicant: u64, decide: impl FnOnce(Findings<'_>) -> R) -> R {
    let member = |(id, kind): (u64, char)| {
        let stop_reservation =
            if "XxKk".contains(kind) { Attributes::LEAVING } else { u64::from(kind == 'R') };
        let name = if "uv".contains(kind) { String::new() } else { format!("m{id}") };
        let attributes =
            Attributes { name, is_auto: !"gGuv".contains(kind), stop_reservation, ..Attributes::default() };
        let peer_urls = if "pP".contains(kind) { placeholder_urls(MemberId(id)) } else { urls(id) };
        Member { id: MemberId(id), peer_urls, is_learner: "LlfuKk".contains(kind), attributes }
    };
    let members: Vec<Member> = (1..).zip(cluster.chars()).map(member).collect();
    let members = members.iter().zip(cluster.chars()).map(|(member, kind)| Finding {
        member,
        is_current: kind.is_uppercase(),
        is_starting: kind == 'l',
        is_stopping: false,
        is_go: kind == 'G',
        size: match kind {
            'B' => Some(5),
            'G' => None,
            _ => kind.is_uppercase().then_some(1),
        },
        unreachable_ms: match kind {
            's' | 'p' | 'x' | 'k' => 10_000,
            'd' | 'g' | 'u' | 'v' => 300_000,
            _ => 0,
        },
        failing_ms: match kind {
            'h' => 10_000,
            'F' | 'f' => 300_000,
            _ => 0,
        },
    });
    let host = Host { peer_urls: urls(applicant), name: "new".into(), nonce: 7 };
    decide(Findings {
        members: members.collect(),
        applicants: vec![&host],
        has_silent_applicant: false,
        leader_id: MemberId(1),
        learners_max: 1,
        is_corrupt: false,
    })
}

#[test]
fn repairs() {
    for (cluster, size, applicant, expected) in [
        ("VVV", 3, 9, "it has its 3 voters"),
        ("VVs", 3, 9, "Admit new"),
        ("VVs", 3, 3, "Vacate m3"),
        ("VVs", 3, 2, "m2 is behind or has fallen silent; its place"),
        ("VVg", 3, 9, "m3 is not known to run under auto"),
        ("VVsL", 3, 9, "m4 is joining first"),
        ("VVp", 3, 3, "Admit new"),
        ("VVpl", 3, 9, "m4 is joining first"),
        ("VVpL", 3, 9, "Remove m3"),
        ("VVPL", 3, 9, "m4 is joining first"),
        ("VVsL", 3, 3, "Remove m3"),
        ("VVsL", 3, 2, "m4 is joining first"),
        ("VVgL", 3, 3, "m4 is joining first"),
        ("VVdl", 3, 9, "m4 is joining first"),
        ("VVgL", 3, 9, "m4 is joining first"),
        ("VVdL", 3, 9, "Remove m3"),
        ("VVh", 3, 9, "Admit new"),
        ("VVhL", 3, 9, "m4 is joining first"),
        ("VVFL", 3, 9, "Remove m3"),
        ("VFFL", 3, 9, "m4 is joining first"),
        ("VhFL", 3, 9, "m4 is joining first"),
        ("VRFL", 3, 9, "m4 is joining first"),
        ("VFdL", 3, 9, "Remove m3"),
        ("VVdf", 3, 9, "Clear m4"),
        ("VRdL", 3, 9, "too few"),
        ("VVX", 3, 9, "it has its 3 voters"),
        ("VVxL", 3, 9, "Remove m3"),
        ("VXdL", 3, 9, "Remove m3"),
        ("VXL", 3, 9, "Promote m3"),
        ("VXFL", 3, 9, "m4 is joining first"),
        ("VVdK", 3, 9, "m4 is joining first"),
        ("VVK", 3, 9, "m3 is joining first"),
        ("VVdk", 3, 9, "Clear m4"),
        ("VsdL", 3, 9, "too few"),
        ("VVL", 3, 9, "Promote m3"),
        ("VL", 3, 9, "Promote m2"),
        ("VVVdL", 5, 9, "Promote m5"),
        ("VVdL", 5, 9, "Remove m3"),
        ("VGV", 3, 3, "it has its 3 voters"),
        ("VGVs", 4, 3, "no majority can report m3"),
        ("VVB", 3, 9, "Admit new"),
        ("VVVdd", 3, 9, "Shrink m5"),
        ("VVVd", 3, 9, "Shrink m4"),
        ("VVVs", 3, 9, "it has its 4 voters"),
        ("VVVss", 3, 9, "it has its 5 voters"),
        ("VVBdd", 3, 9, "Admit new"),
        ("VVVg", 3, 9, "it has its 4 voters"),
        ("VVu", 3, 9, "Withdraw 3"),
        ("VVu", 3, 3, "an operator has added a learner"),
        ("VVVu", 3, 9, "it has its 3 voters"),
        ("VVv", 3, 3, "Withdraw 3"),
        ("VVv", 3, 9, "an operator has added 3"),
    ] {
        let step = inspect(cluster, applicant, |findings| findings.next_repair(&auto(size), None));
        let text =
            step.map_or_else(|reason| reason.to_string(), |step| format!("{:?} {}", step.kind, step.name));
        assert!(text.starts_with(expected), "{cluster} of size {size}: {text}");
    }
}

#[test]
fn possibly_damaged_data_is_not_copied() {
    for cluster in ["VVd", "VVdL", "VVL"] {
        let step = inspect(cluster, 9, |findings| {
            Findings { is_corrupt: true, ..findings }.next_repair(&auto(3), None)
        });
        assert!(step.is_err_and(|reason| reason == Obstacle::Corrupt), "{cluster}");
    }
}

#[test]
fn without_replacement_a_cluster_still_grows() {
    let never = Auto { replace_after_ms: None, ..auto(3) };
    let next = |cluster| {
        inspect(cluster, 3, |findings| findings.next_repair(&never, None).ok().map(|step| step.kind))
    };
    assert_eq!(["VVd", "VVdL", "VVpL", "VV"].map(next), [None, None, None, Some(StepKind::Admit)]);
}

#[test]
fn running_members_go_only_after_a_wait() {
    for (cluster, size, after_ms, expected) in [
        ("VVVL", 3, 9_999, None),
        ("VVVL", 3, 10_000, Some("Dismiss m4")),
        ("VVgL", 3, 10_000, Some("Dismiss m4")),
        ("VVsL", 3, 300_000, None),
        ("VVRL", 3, 300_000, None),
        ("VVL", 3, 300_000, None),
        ("VVVVV", 3, 299_999, None),
        ("VVVVV", 3, 300_000, Some("Shrink m5")),
        ("VVVVVVVVVV", 9, 300_000, Some("Shrink m10")),
        ("VV", 1, 300_000, Some("Shrink m2")),
        ("VVV", 3, 300_000, None),
        ("VVVVB", 3, 300_000, None),
        ("VVVVG", 3, 300_000, None),
        ("VVVVs", 3, 300_000, None),
        ("VVVVR", 3, 300_000, None),
        ("VVVVX", 3, 300_000, None),
    ] {
        let step = inspect(cluster, 9, |findings| {
            let mut surplus = Surplus::default();
            assert_eq!(surplus.next_step(&findings, &auto(size), Time(5)), None);
            surplus.next_step(&findings, &auto(size), Time(5 + after_ms))
        });
        let text = step.map(|step| format!("{:?} {}", step.kind, step.name));
        assert_eq!(text.as_deref(), expected, "{cluster} of size {size}");
    }
}
