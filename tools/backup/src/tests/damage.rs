//! Random damage to stored objects: a restore is right, or it is refused.

use std::collections::BTreeMap;

use bytes::Bytes;
use follow::Hash;
use jiff::SignedDuration;
use seeded::Rng;

use super::{cluster::Truth, world::World};
use crate::{
    catalog::{Chain, Target},
    error::Error,
    format::keys::Keys,
};

type Objects = BTreeMap<(String, String), Bytes>;

/// Damages one or two objects, and returns the name of the first.
fn damage(objects: &mut Objects, rng: &mut Rng) -> String {
    let paths: Vec<_> = objects.keys().cloned().collect();
    let path = rng.pick(&paths).clone();
    let other = rng.pick(&paths).clone();
    let mut stored = objects.remove(&path).unwrap().to_vec();
    let at = rng.below(stored.len() as u64) as usize;
    let mut place = path.clone();
    match rng.below(7) {
        0 => return path.1,
        1 => stored.truncate(at),
        2 => stored[at] ^= 1 << rng.below(8),
        3 => stored.push(0),
        4 => stored = objects.insert(other, stored.clone().into()).unwrap_or_default().to_vec(),
        5 => place.0 = other.0,
        _ => {
            let digits: Vec<usize> =
                path.1.match_indices(|c: char| c.is_ascii_digit()).map(|(at, _)| at).collect();
            let at = *rng.pick(&digits);
            place.1.replace_range(at..=at, &rng.below(10).to_string());
        }
    }
    objects.insert(place, stored.into());
    path.1
}

#[test]
fn a_restore_is_right_or_refused() {
    let mut world = World::new(7);
    world.key_file = Some(Keys::generate().0);
    world.base_interval = SignedDuration::from_secs(40);
    world.start(0);
    world.run(65, 1);
    // Nothing shows the loss of the last log object, so it must hold no entry.
    world.run(12, 0);
    let sound = world.store.content().objects.clone();
    let chains = world.chains();
    let first = chains[0].best_branch().unwrap().first();
    let newest = chains.last().and_then(Chain::best_branch).unwrap();
    let mut rng = Rng::new(7);
    let mut refused = 0;
    let damages = sample::size(15, 200);
    for round in 0..damages {
        world.store.content().objects.clone_from(&sound);
        let target = match round % 3 {
            0 => Target::Latest,
            1 => Target::Revision(rng.between(first.revision as u64, newest.last().revision as u64) as i64),
            _ => Target::Time(first.from + SignedDuration::from_secs(rng.below(65) as i64)),
        };
        let expected = world.restore(target, "").unwrap().replica.index();
        let name = damage(&mut world.store.content().objects, &mut rng);
        match world.restore(target, "") {
            Ok(mut replayed) => {
                let index = replayed.replica.index();
                assert_eq!(
                    Truth::of(&mut replayed.replica),
                    Truth::after(&world.shared().cluster.history()[..index.0 as usize])
                );
                // Another chain may hold the same revision or second a few entries later or earlier.
                let is_target = match target {
                    Target::Latest => index == expected,
                    Target::Revision(revision) => replayed.replica.revision() == revision,
                    Target::Time(time) => (0..=1).contains(&time.duration_since(replayed.time).as_secs()),
                };
                assert!(is_target, "round {round}: {target:?} after damage to {name}");
            }
            Err(error) => {
                assert!(
                    ["v1-", "can be restored"].iter().any(|part| error.to_string().contains(part)),
                    "{error}"
                );
                refused += 1;
            }
        }
    }
    assert!(!sample::is_full_size() || (damages / 5..damages).contains(&refused), "{refused}");
}

#[test]
fn a_state_that_differs_from_the_recorded_hash_is_refused() {
    let mut world = World::new(8);
    world.start(0);
    world.run(20, 1);
    let archive = world.archive();
    let branch = world.chains()[0].best_branch().unwrap();
    assert_eq!(world.restore(Target::Latest, "").unwrap().hashes_compared, 1);
    let note = branch.hashes()[0];
    let recorded: Hash = serde_json::from_slice(&archive.read(&note).unwrap()).unwrap();
    let other = serde_json::to_vec(&Hash { hash: !recorded.hash, ..recorded }).unwrap();
    archive.put(&archive.seal(note.chain, note.kind, other, 0).unwrap()).unwrap();
    assert!(matches!(world.restore(Target::Latest, ""), Err(Error::Different { .. })));
}

#[test]
fn an_expired_chain_stays_if_its_heirs_are_lost_after_the_listing() {
    let mut world = World::new(7);
    world.base_interval = SignedDuration::from_secs(40);
    world.start(0);
    world.run(70, 1);
    let archive = world.archive();
    let chains = Chain::load_all(&archive).unwrap();
    let oldest = chains[0].name;
    let check = || crate::retention::check_other_chain_remains(&archive, &chains, oldest, &[oldest]);
    check().unwrap();
    world.store.content().objects.retain(|(folder, _), _| *folder == oldest.to_string());
    assert!(matches!(check(), Err(Error::LastChain(_))));
}
