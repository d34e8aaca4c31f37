//! A snapshot that is refused before its database is received.

use crate::cluster::{Cluster, FOLLOWER, LEADER};
use call::peer::RequestId;
use proto::raftpb::{Message, MessageType};
use server::{Output, PeerEvent};

#[test]
fn a_former_leaders_snapshot_is_refused_when_it_is_announced() {
    let mut cluster = Cluster::start();
    let [from, to] =
        [LEADER, FOLLOWER].map(|at| Some(cluster.processes[at].server.member().settings().member_id.0));
    let follower = &mut cluster.processes[FOLLOWER];
    let current = follower.server.member().consensus().status().term;

    for (term, status) in [(current, 204), (current - 1, 503)] {
        let message = Message {
            r#type: Some(MessageType::MsgSnap as i32),
            from,
            to,
            term: Some(term.0),
            ..Message::default()
        };
        follower
            .driver
            .peer_events
            .push(PeerEvent::SnapshotAnnounced { id: RequestId(1), message: Box::new(message) });
        follower.server.turn(&mut follower.driver).unwrap();

        let response = follower.driver.run_jobs().unwrap().into_iter().find_map(|output| match output {
            Output::Response(_, response) => Some(response.status),
            _ => None,
        });
        assert_eq!(response, Some(status));
    }
}
