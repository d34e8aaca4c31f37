//! Persistence of lease checkpoints, and attachment of keys.

use crate::world::World;
use backend::Bucket;
use proto::{Message, etcdserverpb as pb, leasepb};
use state::Options;

/// Without a cluster version, a checkpoint is stored only if `checkpoint_persist` is set. This keeps the file
/// compatible with 3.5 by default.
#[test]
fn checkpoint_persist_stores_checkpoints_in_older_clusters() {
    for (checkpoint_persist, kept) in [(false, 0), (true, 300)] {
        let mut world = World::new(Options { checkpoint_persist, ..Options::default() });
        let grant = pb::LeaseGrantRequest { id: 5, ttl: 600 };
        let checkpoints = vec![pb::LeaseCheckpoint { id: 5, remaining_ttl: 300 }];
        let requests = [
            pb::InternalRaftRequest { lease_grant: Some(grant), ..Default::default() },
            pb::InternalRaftRequest {
                lease_checkpoint: Some(pb::LeaseCheckpointRequest { checkpoints }),
                ..Default::default()
            },
        ];
        for request in requests {
            world.apply(request).expect("a lease");
        }
        world.commit();
        let rows = world.rows(Bucket::Lease);
        let lease = leasepb::Lease::decode(rows[0].1.clone()).expect("a lease");
        assert_eq!(lease.remaining_ttl, kept);
    }
}

#[test]
fn a_key_has_the_lease_it_was_last_put_with() {
    let mut world = World::new(Options::default());
    for id in [5, 6] {
        let grant = pb::LeaseGrantRequest { id, ttl: 60 };
        world
            .apply(pb::InternalRaftRequest { lease_grant: Some(grant), ..Default::default() })
            .expect("a lease");
    }
    for (lease, expected) in [(5, Some(5)), (6, Some(6)), (0, None)] {
        let put = pb::PutRequest { key: "k".into(), lease, ..Default::default() };
        world.apply(pb::InternalRaftRequest { put: Some(put), ..Default::default() }).expect("a put");
        assert_eq!(world.state.leases().of_key(b"k"), expected);
        let attached: usize = world.state.leases().iter().map(|lease| lease.keys.len()).sum();
        assert_eq!(attached, usize::from(lease != 0));
    }
}
