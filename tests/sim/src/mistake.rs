//! The ways in which `world::mistakes` makes members differ.

use crate::listed::listed;

listed! {
    pub enum Mistake {
        /// A backup is restored with the member's usual flags.
        Restore,
        /// The member starts empty with its usual flags, and founds the cluster again unless a peer objects.
        Refound,
        /// The member starts empty with `--initial-cluster-state=existing`.
        Refill,
        /// The members apply some writes wrongly, all in the same way.
        SharedBug,
    }
}
