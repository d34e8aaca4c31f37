//! Tests of whole writers and restores, against a simulated cluster and a store in memory.

mod ancestry;
mod cluster;
mod damage;
mod days;
mod golden;
mod histories;
mod listings;
mod memory;
mod outvoted;
mod proofs;
mod prospects;
mod retention;
mod seeds;
mod unfinished;
mod world;
mod years;
