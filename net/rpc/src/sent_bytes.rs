//! What was sent of an answer, in bytes, and not yet told to have left. It never knows what was sent.

use call::TAKEN_BYTES;

#[derive(Debug, Default)]
pub(crate) struct SentBytes(usize);

impl SentBytes {
    pub(crate) fn sent(&mut self, bytes: usize) {
        self.0 += bytes;
    }

    /// So much is still waiting. Gives what has left beside, if it is to be told.
    pub(crate) fn report(&mut self, waiting: usize) -> Option<usize> {
        let report = self.0.saturating_sub(waiting);
        (report >= TAKEN_BYTES).then(|| {
            self.0 -= report;
            report
        })
    }
}
