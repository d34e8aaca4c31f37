//! Newtypes for member IDs, raft terms, log indexes and times, so that the compiler notices when two are swapped.
//!
//! Code wraps and unwraps them only at the edges: protobuf messages, etcd's files, the `raft` crate and the clock. In
//! JSON, in log fields and with `{}` or `{:?}`, each appears as its bare number. Stored files and messages rely on that.

use serde::{Deserialize, Serialize};
use std::{
    fmt,
    ops::{Add, AddAssign, Sub, SubAssign},
};

/// Declares a wrapper of `u64` that is printed and serialized as its number.
macro_rules! number {
    ($(#[$doc:meta])* pub struct $name:ident;) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
        #[serde(transparent)]
        pub struct $name(pub u64);

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                fmt::Display::fmt(&self.0, f)
            }
        }

        impl fmt::Debug for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                fmt::Debug::fmt(&self.0, f)
            }
        }

        impl fmt::LowerHex for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                fmt::LowerHex::fmt(&self.0, f)
            }
        }

        impl log::kv::ToValue for $name {
            fn to_value(&self) -> log::kv::Value<'_> {
                self.0.into()
            }
        }
    };
}

/// Implements the arithmetic of a position, such as a log index: a `u64` can be added or subtracted, and two positions
/// differ by a `u64`. Two positions cannot be added.
macro_rules! point {
    ($name:ident) => {
        impl $name {
            pub const ZERO: $name = $name(0);
            pub const MAX: $name = $name(u64::MAX);

            /// The distance from `earlier` to this point, or 0 if `earlier` is later.
            #[inline]
            pub const fn since(self, earlier: $name) -> u64 {
                self.0.saturating_sub(earlier.0)
            }

            /// The distance from `earlier` to this point, or `None` if `earlier` is later.
            #[inline]
            pub const fn checked_since(self, earlier: $name) -> Option<u64> {
                self.0.checked_sub(earlier.0)
            }

            #[inline]
            pub const fn saturating_add(self, distance: u64) -> $name {
                $name(self.0.saturating_add(distance))
            }

            #[inline]
            pub const fn saturating_sub(self, distance: u64) -> $name {
                $name(self.0.saturating_sub(distance))
            }
        }

        impl Add<u64> for $name {
            type Output = $name;

            #[inline]
            fn add(self, distance: u64) -> $name {
                $name(self.0 + distance)
            }
        }

        impl AddAssign<u64> for $name {
            #[inline]
            fn add_assign(&mut self, distance: u64) {
                self.0 += distance;
            }
        }

        impl Sub<u64> for $name {
            type Output = $name;

            #[inline]
            fn sub(self, distance: u64) -> $name {
                $name(self.0 - distance)
            }
        }

        impl SubAssign<u64> for $name {
            #[inline]
            fn sub_assign(&mut self, distance: u64) {
                self.0 -= distance;
            }
        }

        impl Sub for $name {
            type Output = u64;

            #[inline]
            fn sub(self, earlier: $name) -> u64 {
                self.0 - earlier.0
            }
        }
    };
}

number! {
    /// The ID of a member. etcd shows it in hexadecimal: use `{:x}`.
    pub struct MemberId;
}

impl MemberId {
    /// Raft's value for "no leader" and "no vote". No member has this ID.
    pub const NONE: MemberId = MemberId(0);
}

number! {
    /// A raft term.
    pub struct Term;
}
point!(Term);

number! {
    /// The position of an entry in the raft log. The first entry has index 1. The difference of two indexes is a number of
    /// entries.
    pub struct Index;
}
point!(Index);

impl Index {
    /// The indexes from this one to `last`, both included.
    #[inline]
    pub fn through(self, last: Index) -> impl DoubleEndedIterator<Item = Index> {
        (self.0..=last.0).map(Index)
    }
}

number! {
    /// A moment on this process's monotonic clock, in milliseconds. It means nothing to another process.
    ///
    /// A duration is a plain `u64` whose name ends in `_ms`. A wall-clock time is a `u64` whose name ends in `unix_ms`.
    pub struct Time;
}
point!(Time);

/// The smallest majority among this many voters.
#[inline]
pub const fn quorum(voters: usize) -> usize {
    voters / 2 + 1
}

#[cfg(test)]
mod tests {
    use super::*;
    use log::kv::ToValue;
    use std::collections::BTreeMap;

    #[test]
    fn each_appears_as_its_bare_number() {
        let id = MemberId(26);
        assert_eq!(format!("{id} {id:?} {id:04x} {:x?}", [id]), "26 26 001a [1a]");
        assert_eq!(Index(7).to_value().to_u64(), Some(7));

        let positions = BTreeMap::from([(id, (Term(2), Index::MAX))]);
        let json = r#"{"26":[2,18446744073709551615]}"#;
        assert_eq!(serde_json::to_string(&positions).unwrap(), json);
        assert_eq!(serde_json::from_str::<BTreeMap<_, _>>(json).unwrap(), positions);
    }

    #[test]
    fn a_distance_to_a_later_point_is_zero() {
        assert_eq!(Time(5).since(Time(2)), 3);
        assert_eq!(Time(2).since(Time(5)), 0);
    }

    #[test]
    fn half_of_the_voters_are_no_quorum() {
        assert_eq!([1, 2, 3, 4, 5].map(quorum), [1, 2, 2, 3, 3]);
    }
}
