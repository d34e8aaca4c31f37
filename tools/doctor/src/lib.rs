//! `quorate doctor`.
