//! Log lines that tell an operator what to do.

use crate::{Call, flags, free_ports, node::Node, url};

/// Starts three founding members; the last one gets `last_flags`.
fn three(prefix: &str, last_flags: &str) -> [Node; 3] {
    let ports: [[u16; 2]; 3] = [(); 3].map(|()| free_ports());
    [0, 1, 2].map(|own| {
        let others = (0..3).filter(|n| *n != own).map(|n| format!(",{prefix}{n}={}", url(ports[n][1])));
        let more = others.collect::<String>() + if own == 2 { last_flags } else { "" };
        Node::start(&format!("{prefix}{own}"), ports[own], &more)
    })
}

#[test]
fn a_wrong_token_is_explained_once_and_only_its_member_is_told_to_move_its_data() {
    let [right, _other, wrong] = three("token", " --initial-cluster-token wrong");
    wrong.await_log("stop this member, move d (and any --wal-dir) aside", 1);
    right.await_log(&format!("stop the member at {}", url(wrong.ports[1])), 1);
    for (text, on_right, on_wrong) in [
        ("this data belongs to another cluster", 0, 1),
        ("request cluster ID mismatch", 1, 2),
        ("request sent was ignored by remote peer due to cluster ID mismatch", 1, 2),
    ] {
        let counts = [&right, &wrong].map(|node| node.log().matches(text).count());
        assert_eq!(counts, [on_right, on_wrong], "{text}");
    }
}

#[test]
fn a_joining_member_is_told_the_right_initial_cluster() {
    let (first, ports) = (Node::start("listed", free_ports(), ""), free_ports());
    let (first_url, own_url) = (url(first.ports[1]), url(ports[1]));
    let others = format!(",listed={first_url},extra={} --initial-cluster-state existing", url(ports[0]));
    let advice = |key: &str| {
        let ran = Call::new("joiner", &flags("joiner", ports, &others)).run();
        assert!(ran.code == Some(1) && ran.stderr.contains("member count is unequal"), "{}", ran.stderr);
        ran.lines().iter().find_map(|(_, _, fields)| fields.get(key).cloned()).expect(key)
    };
    first.await_log("ready to serve client requests", 1);
    let add = format!("etcdctl --endpoints={} member add joiner --peer-urls={own_url}", url(first.ports[0]));
    assert_eq!(advice("run"), add);
    first.post("cluster/member/add", &format!(r#"{{"peerURLs":["{own_url}"],"isLearner":true}}"#));
    assert_eq!(advice("action"), format!("start with --initial-cluster=joiner={own_url},listed={first_url}"));
}
