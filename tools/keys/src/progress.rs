//! The callback through which long work reports its progress, and can be stopped.

use std::ops::ControlFlow;

use crate::error::Error;

/// Takes the amount that is done, and the total, which is 0 if it is unknown. A break ends the work with
/// [`Error::Interrupted`].
pub type OnProgress<'a> = &'a mut (dyn FnMut(u64, u64) -> ControlFlow<()> + Send);

pub fn report(on_progress: OnProgress<'_>, done: u64, total: u64) -> Result<(), Error> {
    if on_progress(done, total).is_break() { Err(Error::Interrupted) } else { Ok(()) }
}
