//! Tests the decision on all its inputs, and whole starts on a simulated disk.

mod starts;
mod table;

use call::peer::{Cluster, Member};
use data_dir::Layout;
use member::restart::{InitialMember, NewCluster};
use start::{Flags, InitialState};
use units::MemberId;

fn url(name: &str) -> String {
    format!("http://{name}:2380")
}

/// The flags of the member `a`, in a cluster with `b` and `c`.
fn flags(state: InitialState) -> Flags {
    Flags {
        layout: Layout { segment_bytes: 4096, ..Layout::new("d".as_ref(), None) },
        state,
        forces_new_cluster: false,
        repairs_max: 3,
        learners_max: 1,
        peer_urls: vec![url("a")],
        seeds: vec![vec![url("b")], vec![url("c")]],
    }
}

fn founders() -> NewCluster {
    let member = |name: &str| InitialMember { name: name.into(), peer_urls: vec![url(name)] };
    NewCluster { token: "t".into(), name: "a".into(), members: ["a", "b", "c"].map(member).into() }
}

fn own_id() -> MemberId {
    founders().local_id().unwrap()
}

/// The cluster of [`founders`], in which the named members have run.
fn cluster(started: &str) -> Cluster {
    let listed = |member: &state::member::Member| Member {
        client_urls: if started.contains(&member.attributes.name) {
            vec!["http://client".into()]
        } else {
            Vec::new()
        },
        ..upkeep::repair::of_member(member)
    };
    Cluster { id: 7, members: founders().members().iter().map(listed).collect() }
}
