//! A member whose log or database does not finish its jobs.

use super::*;

/// Commits a put through the leader, while the jobs of the member at `slow` pile up in `out`.
fn put_beside(cluster: &mut Cluster, slow: usize, out: &mut Outputs) {
    let leader = cluster.leader();
    let request = pb::PutRequest { key: "k".into(), ..Default::default() };
    cluster.worlds[leader].member.propose(Payload::Put(&request.encode_to_vec())).unwrap();
    for _ in 0..10 {
        for (place, world) in cluster.worlds.iter_mut().enumerate() {
            if place != slow {
                world.turn();
                continue;
            }
            world.now += 100;
            world.member.tick();
            world.member.turn(world.now, out).unwrap();
            world.messages.append(&mut out.messages);
        }
        let sent: Vec<_> =
            cluster.worlds.iter_mut().flat_map(|world| mem::take(&mut world.messages)).collect();
        for message in sent {
            let to = cluster.place(message.receiver());
            cluster.worlds[to].member.step(&message).unwrap();
        }
    }
}

#[test]
fn a_write_is_answered_before_a_slow_log_has_it_but_reaches_the_database_after() {
    let mut cluster = Cluster::start(|_, _| {});
    (0..20).for_each(|_| cluster.turn());
    let leader = cluster.leader();
    let mut out = Outputs::default();
    put_beside(&mut cluster, leader, &mut out);
    let world = &mut cluster.worlds[leader];
    world.member.force_commit(&mut out);
    assert_eq!((out.replies.len(), out.commit.len(), world.member.is_logged()), (1, 0, false));
    assert_eq!(world.member.database_wait_ticks(), 0, "the log is to blame");

    for done in world.writer.handle(mem::take(&mut out.log)).unwrap() {
        world.member.log_done(done, &mut out);
    }
    world.member.turn(world.now, &mut out).unwrap();
    assert_eq!((out.commit.len(), world.member.is_logged()), (1, true));
    (0..3).for_each(|_| world.member.tick());
    assert_eq!(world.member.database_wait_ticks(), 3);
    let read_tx = world.committer.commit(&out.commit.remove(0)).unwrap();
    world.member.committed(read_tx, &mut out);
    assert_eq!(world.member.database_wait_ticks(), 0);
}
