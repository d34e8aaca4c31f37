//! Stores one object at a time in the background, and repeats a failed put with the same bytes.
//!
//! Some stores deny a put whose name exists, as it does after an answer was lost. So a denied object is sent under another name.

use std::{sync::Arc, time::Duration};

use super::{
    context::{Context, Job},
    reports::Activity,
};
use crate::{
    archive::Sealed,
    error::Error,
    format::name::{ChainName, Kind, Object},
    store::Cause,
};

const RETRY_PAUSE: Duration = Duration::from_secs(2);

type Payload = dyn Fn() -> Result<Vec<u8>, Error> + Send;

struct Pending {
    chain: ChainName,
    kind: Kind,
    payload: Box<Payload>,
    variant: u32,
    sealed: Option<Sealed>,
}

enum Attempt {
    Stored(Object),
    Refused(Box<Pending>),
}

#[derive(Default)]
pub struct Upload {
    job: Option<Job<Result<Attempt, Error>>>,
    /// A refused object, and the time of its next attempt.
    refused: Option<(Box<Pending>, Duration)>,
}

impl Pending {
    fn send(mut self: Box<Pending>, cx: &Context) -> Result<Attempt, Error> {
        let sealed = match self.sealed.take() {
            Some(sealed) => sealed,
            None => cx.archive.seal(self.chain, self.kind, (self.payload)()?, self.variant)?,
        };

        let outcome = cx.archive.put(&sealed);
        let is_denied = outcome.as_ref().is_err_and(|error| error.store_cause() == Some(Cause::Denied));
        match cx.check(Activity::Upload, outcome) {
            Some(()) => return Ok(Attempt::Stored(sealed.object)),
            None if is_denied => self.variant += 1,
            None => self.sealed = Some(sealed),
        }
        Ok(Attempt::Refused(self))
    }
}

impl Upload {
    pub fn is_idle(&self) -> bool {
        self.job.is_none() && self.refused.is_none()
    }

    pub fn start(
        &mut self,
        cx: &Arc<Context>,
        chain: ChainName,
        kind: Kind,
        payload: impl Fn() -> Result<Vec<u8>, Error> + Send + 'static,
    ) {
        assert!(self.is_idle(), "one object at a time");
        let pending = Box::new(Pending { chain, kind, payload: Box::new(payload), variant: 0, sealed: None });
        self.job = Some(Job::start(cx, |cx| pending.send(cx)));
    }

    /// Returns the object once it is stored.
    ///
    /// # Errors
    /// The object could not be made.
    pub fn poll(&mut self, cx: &Arc<Context>) -> Result<Option<Object>, Error> {
        if let Some((pending, _)) = self.refused.take_if(|(_, due)| cx.host.uptime() >= *due) {
            self.job = Some(Job::start(cx, |cx| pending.send(cx)));
        }

        match Job::finish(&mut self.job).transpose()? {
            Some(Attempt::Stored(object)) => {
                cx.reports.on_stored(object.stored_bytes);
                return Ok(Some(object));
            }
            Some(Attempt::Refused(pending)) => self.refused = Some((pending, cx.host.uptime() + RETRY_PAUSE)),
            None => {}
        }
        Ok(None)
    }
}
