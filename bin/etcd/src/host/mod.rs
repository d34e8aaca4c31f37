//! What the loop stands on: threads of the stages, clock, signals, the other members' transport, and what is told of
//! them in log and metrics. It carries between the member and the world, and decides nothing.

pub mod advice;
pub mod clock;
pub mod defragment;
pub mod descriptors;
pub mod fault;
pub mod gateway;
pub mod heartbeats;
pub mod init;
pub mod jwt;
pub mod memory;
pub mod notices;
pub mod observe;
pub mod peers;
pub mod profiler;
pub mod readers;
pub mod requests;
pub mod scraper;
pub mod secrets;
pub mod signals;
pub mod slow;
pub mod stages;
