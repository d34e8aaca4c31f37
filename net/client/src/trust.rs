//! Tells the parts of a connection that its server's CA has been removed.
//!
//! That happens only in a process that calls [`tls::Connector::refresh`], as the gRPC proxy does.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Instant;

use tls::{Pass, Standing};

#[derive(Debug, Default)]
pub(crate) struct Trust {
    is_withdrawn: AtomicBool,
    has_ended: AtomicBool,
}

impl Trust {
    /// Follows the pass for as long as the result is in use. Needs a tokio runtime.
    pub(crate) fn follow(pass: Option<Pass>) -> Arc<Trust> {
        let trust = Arc::<Trust>::default();
        let Some(mut pass) = pass else { return trust };

        let shared = Arc::downgrade(&trust);
        tokio::spawn(async move {
            loop {
                tokio::time::sleep(tls::REFRESH_INTERVAL).await;
                let Some(trust) = shared.upgrade() else { return };
                let standing = pass.standing(Instant::now());
                trust
                    .is_withdrawn
                    .fetch_or(matches!(standing, Standing::Withdrawn | Standing::Ended), Relaxed);
                trust.has_ended.fetch_or(standing == Standing::Ended, Relaxed);
            }
        });
        trust
    }

    /// True if the connection must get no further calls.
    pub(crate) fn is_withdrawn(&self) -> bool {
        self.is_withdrawn.load(Relaxed)
    }

    /// Fails once the connection must carry no further bytes.
    pub(crate) fn check(&self) -> std::io::Result<()> {
        if self.has_ended.load(Relaxed) { Err(std::io::ErrorKind::PermissionDenied.into()) } else { Ok(()) }
    }
}
