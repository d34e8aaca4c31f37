//! Counts the bytes of a response that [`call::Event::Sent`] has not reported yet.

use call::SENT_REPORT_BYTES;

#[derive(Debug, Default)]
pub(crate) struct SentBytes(usize);

impl SentBytes {
    pub(crate) fn sent(&mut self, bytes: usize) {
        self.0 += bytes;
    }

    /// `waiting` bytes are still queued. Returns the bytes sent since the last report, once they reach
    /// [`SENT_REPORT_BYTES`].
    pub(crate) fn report(&mut self, waiting: usize) -> Option<usize> {
        let report = self.0.saturating_sub(waiting);
        (report >= SENT_REPORT_BYTES).then(|| {
            self.0 -= report;
            report
        })
    }
}
