//! Reads a snapshot file where it lies, without a working copy.

use std::{panic::resume_unwind, path::Path, thread};

use disk::{Disk as _, OpenMode, RealDisk};
use member::restart::recover::{self, Reader, Remains};
use terminal::Progress;
use utl::checksum;

use crate::Error;

/// Calls `read` with a reader that uses a second thread for the index, and shows its progress.
pub fn with_reader<T>(read: impl FnOnce(&mut Reader<'_>) -> T) -> T {
    let mut progress = Progress::bytes("reading the database", 0);
    read(&mut Reader { spawn_thread: Some(spawn), on_progress: &mut |done, total| progress.set(done, total) })
}

pub(crate) fn spawn(work: Box<dyn FnOnce() + Send>) {
    thread::spawn(work);
}

/// Reads a snapshot, or a stopped member's database, which has no checksum. The checksum is verified beside that, and beside
/// `finish`.
pub fn read<T>(path: &Path, finish: impl FnOnce(Remains) -> Result<T, recover::Error>) -> Result<T, Error> {
    let unusable = |reason: String| Error::File { path: path.into(), reason };
    let unreadable = |error| unusable(notation::os_error(&error));

    let file = RealDisk.open(path, OpenMode::Read).map_err(unreadable)?;
    let length = file.len().map_err(unreadable)?;
    let trailer = checksum::trailer_bytes(length);
    if length == trailer || ![0, checksum::BYTES].contains(&trailer) {
        return Err(unusable("it is truncated, compressed, or not a snapshot".into()));
    }

    thread::scope(|scope| {
        let verifier =
            (trailer > 0).then(|| scope.spawn(|| checksum::verify(&*file, length - trailer, |_| Ok(()))));
        let read = with_reader(|reader| reader.snapshot(&RealDisk, path)).and_then(finish);

        let verdict = verifier.map(|verifier| verifier.join().unwrap_or_else(|panic| resume_unwind(panic)));
        match verdict.transpose().map_err(unreadable)?.flatten() {
            Some(_) => Err(unusable("its checksum is wrong; `quorate salvage` reads what is intact".into())),
            None => read.map_err(|error| unusable(error.to_string())),
        }
    })
}
