//! Stores one object at a time in the background, and repeats a failed put with the same bytes.

use std::{sync::Arc, time::Duration};

use super::{
    context::{Context, Job},
    reports::Activity,
};
use crate::{archive::Sealed, error::Error, format::name::Object};

const RETRY_PAUSE: Duration = Duration::from_secs(2);

/// The object, and whether the store has taken it.
type Attempt = Result<(Sealed, bool), Error>;

#[derive(Default)]
pub struct Upload {
    job: Option<Job<Attempt>>,
    /// A refused object, and the time of its next attempt.
    refused: Option<(Sealed, Duration)>,
}

impl Upload {
    pub fn is_idle(&self) -> bool {
        self.job.is_none() && self.refused.is_none()
    }

    pub fn start(
        &mut self,
        cx: &Arc<Context>,
        seal: impl FnOnce(&Context) -> Result<Sealed, Error> + Send + 'static,
    ) {
        assert!(self.is_idle(), "one object at a time");
        self.job = Some(Job::start(cx, |cx| {
            let sealed = seal(cx)?;
            let is_stored = cx.check(Activity::Upload, cx.archive.put(&sealed)).is_some();
            Ok((sealed, is_stored))
        }));
    }

    /// Returns the object once it is stored.
    ///
    /// # Errors
    /// The object could not be made.
    pub fn poll(&mut self, cx: &Arc<Context>) -> Result<Option<Object>, Error> {
        if let Some((sealed, _)) = self.refused.take_if(|(_, due)| cx.host.uptime() >= *due) {
            self.start(cx, |_| Ok(sealed));
        }
        match Job::finish(&mut self.job).transpose()? {
            Some((sealed, true)) => {
                cx.reports.on_stored(sealed.object.stored_bytes);
                return Ok(Some(sealed.object));
            }
            Some((sealed, false)) => self.refused = Some((sealed, cx.host.uptime() + RETRY_PAUSE)),
            None => {}
        }
        Ok(None)
    }
}
