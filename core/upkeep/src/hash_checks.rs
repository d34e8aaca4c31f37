//! The comparisons of the members' key hashes. All of them ask the peers through [`peer_hashes`].
//!
//! | check | runs on | compares | a difference leads to |
//! |---|---|---|---|
//! | [`corruption`] | the leader | all members, by etcd's rules | a CORRUPT alarm |
//! | [`self_check`] | every member | itself with a majority of the voters | an alert; the member keeps its data |
//! | `restored` | a restored member | itself with each voter, at that voter's revision | an exit, if a majority differs |
//! | `repair::sources` | a corrupt member | the other members with each other | a peer whose data is not copied |

pub mod corruption;
pub mod peer_hashes;
pub mod self_check;
