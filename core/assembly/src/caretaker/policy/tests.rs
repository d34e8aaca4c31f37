use super::*;
use state::member::Attributes;

fn auto(size: usize) -> Auto {
    Auto {
        name: "m1".into(),
        peer_urls: urls(1),
        token: String::new(),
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
/// One applicant waits at the address of `applicant`.
pub fn inspect<R>(cluster: &str, applicant: u64, decide: impl FnOnce(Findings<'_>) -> R) -> R {
    let member = |(id, kind): (u64, char)| {
        let (name, stop_reservation) = (format!("m{id}"), u64::from(kind == 'R'));
        let attributes = Attributes { name, is_auto: kind != 'g', stop_reservation, ..Attributes::default() };
        Member { id, peer_urls: urls(id), is_learner: "Llf".contains(kind), attributes }
    };
    let members: Vec<Member> = (1..).zip(cluster.chars()).map(member).collect();
    let members = members.iter().zip(cluster.chars()).map(|(member, kind)| Finding {
        member,
        is_current: kind.is_uppercase(),
        is_starting: kind == 'l',
        unreachable_ms: match kind {
            's' => 10_000,
            'd' | 'g' => 300_000,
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
        ("VVs", 3, 2, "no majority reports m2"),
        ("VVg", 3, 9, "m3 was not started with auto"),
        ("VVsL", 3, 9, "m4 is joining first"),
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
        ("VsdL", 3, 9, "too few"),
        ("VVL", 3, 9, "Promote m3"),
        ("VL", 3, 9, "Promote m2"),
        ("VVVdL", 5, 9, "Promote m5"),
        ("VVdL", 5, 9, "Remove m3"),
    ] {
        let step = inspect(cluster, applicant, |findings| findings.next_repair(&auto(size), None));
        let text = step.map_or_else(|reason| reason, |step| format!("{:?} {}", step.kind, step.name));
        assert!(text.starts_with(expected), "{cluster} of size {size}: {text}");
    }
}

#[test]
fn possibly_damaged_data_is_not_copied() {
    for cluster in ["VVd", "VVdL", "VVL"] {
        let step = inspect(cluster, 9, |findings| {
            Findings { is_corrupt: true, ..findings }.next_repair(&auto(3), None)
        });
        assert!(step.is_err_and(|reason| reason.contains("CORRUPT")), "{cluster}");
    }
}

#[test]
fn without_replacement_a_cluster_still_grows() {
    let never = Auto { replace_after_ms: None, ..auto(3) };
    let next = |cluster| {
        inspect(cluster, 9, |findings| findings.next_repair(&never, None).ok().map(|step| step.kind))
    };
    assert_eq!(["VVd", "VVdL", "VV"].map(next), [None, None, Some(StepKind::Admit)]);
}
