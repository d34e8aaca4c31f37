//! Threads that do blocking or slow work for the main loop. Each sends its results through one channel, which wakes the loop.

pub mod gateway;
pub mod profiler;
pub mod readers;
pub mod scraper;
pub mod secrets;
pub mod stages;
