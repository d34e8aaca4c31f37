//! The circumstances under which `world::returns` lets a member return.

use crate::listed::listed;

listed! {
    pub enum Hardship {
        /// The member was the leader, and its last entries were never committed.
        Deposed,
        /// The member is new, and its log is empty.
        Added,
        /// The member tells its leader no more than Go etcd does.
        GoFollower,
        /// The missed entries are larger than the database.
        LongLog,
        /// The leader's WAL has overwritten entries among the missed ones.
        OverwrittenEntries,
        /// An old segment of the leader is damaged.
        DamagedSegment,
        /// The leader's disk is nearly full.
        ShortDisk,
        /// The member's database takes no work for a long time, such as the installation of a snapshot.
        SlowInstall,
        /// Another member takes over the leadership during the return.
        NewLeader,
    }
}
