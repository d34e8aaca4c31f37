//! The transfer of a database image to another member's disk.
//!
//! The image is read in two halves, so that the sender keeps writing to its file during the transfer.

use crate::boot;
use backend::ReadTx;
use call::peer::RequestId;
use data_dir::{Layout, kept};
use disk::{Disk, OpenMode, sim::SimDisk, small_file};
use member::restart;
use proto::raftpb;
use server::PeerEvent;
use std::{
    io,
    path::{Path, PathBuf},
    sync::Arc,
};

#[derive(Debug)]
pub struct Transfer {
    pub message: raftpb::Message,
    image: bolt::Image,
    bytes: Vec<u8>,
}

impl Transfer {
    /// Starts a transfer by reading the first half of the database that `read_tx` sees.
    pub fn begin(message: raftpb::Message, read_tx: &ReadTx) -> backend::Result<Transfer> {
        let mut transfer = Transfer { message, image: read_tx.image(), bytes: Vec::new() };
        let half = transfer.image.remaining() / 2;
        while transfer.image.remaining() > half {
            transfer.read()?;
        }
        Ok(transfer)
    }

    /// Reads the second half, and returns the message and the whole image.
    pub fn end(mut self) -> backend::Result<(raftpb::Message, Vec<u8>)> {
        while self.image.remaining() > 0 {
            self.read()?;
        }
        Ok((self.message, self.bytes))
    }

    fn read(&mut self) -> backend::Result<()> {
        let piece = self.image.read(16 * 1024)?;
        self.bytes.extend_from_slice(&piece);
        Ok(())
    }
}

/// Checks a received image as the transport does.
pub fn is_accepted(message: &raftpb::Message, image: &[u8]) -> bool {
    let disk: Arc<dyn Disk> = Arc::new(SimDisk::new());
    let path = Path::new("db");
    small_file::replace(&*disk, path, image).is_ok()
        && restart::check_received(&disk, path, boot::bolt_options(), &boot::state_options(), message).is_ok()
}

/// The event for a saved snapshot.
pub fn received(disk: &SimDisk, id: RequestId, message: raftpb::Message) -> PeerEvent {
    let disk: Arc<dyn Disk> = Arc::new(disk.clone());
    let path = saved_path(&boot::layout(), &message);
    let checked =
        restart::check_received(&disk, &path, boot::bolt_options(), &boot::state_options(), &message).ok();
    PeerEvent::SnapshotReceived { id, message: Box::new(message), checked }
}

fn saved_path(layout: &Layout, message: &raftpb::Message) -> PathBuf {
    let metadata = message.snapshot.as_ref().and_then(|snapshot| snapshot.metadata.as_ref());
    layout.snap_dir.join(format!("{:016x}.snap.db", metadata.map_or(0, |metadata| metadata.index())))
}

/// Saves a received image as `INDEX.snap.db`, where the member looks for it when it installs the snapshot or restarts.
pub fn save(disk: &dyn Disk, layout: &Layout, message: &raftpb::Message, image: &[u8]) -> io::Result<()> {
    let building = layout.snap_dir.join("tmp-received");
    let file = disk.open(&building, OpenMode::Truncate)?;
    file.write_at(image, 0)?;
    file.sync_data()?;
    kept::make_room(disk, &layout.snap_dir, 0);
    disk.rename(&building, &saved_path(layout, message))?;
    disk.sync_dir(&layout.snap_dir)
}
