//! Orders Kubernetes' objects so that no controller undoes the undo.
//!
//! - The garbage collector deletes an object whose owner it cannot find, so owners come first, and definitions before them.
//! - A controller creates the dependents that it misses, under the same names. So an owner that has none itself shares a
//!   transaction with its dependents.
//! - Nothing can be created in a namespace that does not exist, so a deleted namespace comes last. One that is being
//!   deleted comes first, which ends its deletion.

use std::collections::HashMap;

use kube::{Identity, Kind};

/// Longer chains of owners are cut here, which also ends a cycle.
const DEPTH_MAX: usize = 16;
/// The wave of encrypted objects, whose owners are unknown.
const AFTER_OWNERS: usize = DEPTH_MAX + 2;

/// An object whose value is read again when its turn has come.
pub struct Held {
    pub key: Vec<u8>,
    /// The mod revision that the key must still have; 0 if it must not exist.
    pub mod_revision: i64,
    pub object: Identity,
}

/// The controllers get time to notice each wave. The objects of a family belong into one transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Turn {
    pub wave: usize,
    pub family: usize,
    is_dependent: bool,
}

pub fn arrange(all: Vec<Held>) -> Vec<(Turn, Held)> {
    let by_uid: HashMap<&str, usize> =
        all.iter().enumerate().map(|(at, held)| (held.object.uid.as_str(), at)).collect();
    let alone = |(family, held): (usize, &Held)| {
        let wave = match held.object.kind {
            Kind::Namespace { .. } if held.mod_revision == 0 => AFTER_OWNERS + 1,
            Kind::Namespace { .. } | Kind::Definition { .. } => 0,
            Kind::Encrypted { .. } => AFTER_OWNERS,
            Kind::Lease | Kind::Other => 1,
        };
        Turn { wave, family, is_dependent: false }
    };
    let mut turns: Vec<Turn> = all.iter().enumerate().map(alone).collect();

    // Each pass settles one more level of dependents.
    for _ in 0..DEPTH_MAX {
        let next = |(at, held): (usize, &Held)| {
            let last_owner =
                held.object.owners.iter().filter_map(|uid| Some(turns[*by_uid.get(uid.as_str())?])).max();
            match last_owner {
                None => turns[at],
                Some(owner) if owner.is_dependent => {
                    Turn { wave: owner.wave + 1, family: at, is_dependent: true }
                }
                Some(owner) => Turn { is_dependent: true, ..owner },
            }
        };
        turns = all.iter().enumerate().map(next).collect();
    }

    let mut arranged: Vec<(Turn, Held)> = turns.into_iter().zip(all).collect();
    arranged.sort_by_key(|(turn, _)| *turn);
    arranged
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn owners_precede_their_dependents_and_a_deleted_namespace_is_last() {
        let held = |(uid, owners, kind): (&str, &str, Kind)| {
            let owners = owners.split_terminator(' ').map(str::to_owned).collect();
            Held {
                key: uid.into(),
                mod_revision: 0,
                object: Identity { kind, uid: uid.into(), owners, ..Identity::default() },
            }
        };
        let all = [
            ("shop", "", Kind::Namespace { name: String::new() }),
            ("secret", "", Kind::Encrypted { provider: String::new(), key_name: String::new() }),
            ("pod", "web set", Kind::Other),
            ("set", "web", Kind::Other),
            ("loop", "loop", Kind::Other),
            ("map", "absent", Kind::Other),
            ("web", "", Kind::Other),
            ("crd", "", Kind::Definition { folder: String::new() }),
        ];
        let arranged = arrange(all.map(held).into());
        let families = arranged.chunk_by(|a, b| (a.0.wave, a.0.family) == (b.0.wave, b.0.family));
        let names: Vec<String> = families
            .map(|it| it.iter().map(|it| &it.1.object.uid[..]).collect::<Vec<_>>().join("+"))
            .collect();
        assert_eq!(names, ["crd", "map", "web+set", "pod", "loop", "secret", "shop"]);
    }
}
