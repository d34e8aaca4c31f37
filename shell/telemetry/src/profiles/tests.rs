use super::*;

fn route(target: &str) -> Route {
    let (path, query) = target.split_once('?').unwrap_or((target, ""));
    let request = HttpRequest {
        method: "GET".into(),
        path: format!("{PREFIX}{path}"),
        query: query.into(),
        headers: Vec::new(),
        body: Default::default(),
    };
    find(&request, &["etcd".into(), "--name=a".into()])
}

#[test]
fn profiles_are_found_by_name() {
    let cpu = |seconds| ProfileKind::Cpu(Duration::from_secs(seconds));
    for (target, wanted) in [
        ("profile", cpu(30)),
        ("profile?seconds=5", cpu(5)),
        ("profile?debug=1&seconds=-5", cpu(30)),
        ("profile?seconds=99999", cpu(3600)),
        ("heap", ProfileKind::Heap),
        ("heap?gc=1", ProfileKind::Heap),
    ] {
        let Route::Profile(found) = route(target) else { panic!("{target} is a profile") };
        assert_eq!(found, wanted, "{target}");
    }
}

#[test]
fn the_rest_is_answered_at_once() {
    for (target, status, text) in [
        ("", 200, "<a href=\"heap\">"),
        ("cmdline", 200, "etcd\0--name=a"),
        ("symbol", 200, "num_symbols: 0\n"),
        ("goroutine?debug=2", 200, " threads\n"),
        ("goroutine", 501, "see goroutine?debug=1\n"),
        ("trace?seconds=1", 501, "no Go runtime"),
        ("nothing", 404, "Unknown profile\n"),
    ] {
        let Route::Response(response) = route(target) else { panic!("{target} is answered") };
        assert_eq!(response.status, status, "{target}");
        assert!(String::from_utf8_lossy(&response.body).contains(text), "{target}");
    }
}

/// The test can search for the function's name, because a decompressed profile holds names as plain text.
#[test]
fn a_busy_function_appears_in_the_cpu_profile() {
    let profile = std::thread::spawn(|| make(ProfileKind::Cpu(Duration::from_secs(1))));
    let mut spins = 0_u64;
    while !profile.is_finished() {
        spins = busy(spins);
    }
    let response = profile.join().expect("it ends");
    assert_eq!(response.status, 200, "{:?}", response.body);
    let mut unpacked = Vec::new();
    std::io::Read::read_to_end(&mut flate2::read::GzDecoder::new(&response.body[..]), &mut unpacked)
        .expect("gzip");
    assert!(String::from_utf8_lossy(&unpacked).contains("profiles::tests::busy"));
    let timing = <Timing as prost::Message>::decode(&unpacked[..]).expect("a profile");
    assert_eq!((timing.duration_ns, timing.period), (1_000_000_000, 10_000_000));
}

#[derive(prost::Message)]
struct Timing {
    #[prost(int64, tag = "10")]
    duration_ns: i64,
    #[prost(int64, tag = "12")]
    period: i64,
}

#[inline(never)]
fn busy(spins: u64) -> u64 {
    (0..1 << 16).fold(spins, |sum, n| std::hint::black_box(sum ^ n))
}
