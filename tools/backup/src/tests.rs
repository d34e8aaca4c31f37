//! Tests of whole writers and restores, against a simulated cluster and a store in memory.

mod cluster;
mod damage;
mod days;
mod golden;
mod memory;
mod seeds;
mod world;
