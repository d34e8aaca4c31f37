//! A cloud volume: a file system on a loop device, over a FUSE file that a thread of this process serves from memory.
//!
//! Only other processes may use the volume's files; see [`crate::copy`]. If this process were killed during such a call,
//! it would wait forever for its own thread. The kernel frees the loop device with the mount, and the mount with the sandbox.

mod device;
mod fuse;

use crate::system::{mount, run};
use device::Device;
pub use device::{Caps, Counters};
use seeded::Rng;
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::{io, process::Command, sync::Arc, thread};

/// The size of a volume: room for a small database and a dozen log segments. Only written blocks take memory.
const VOLUME_BYTES: usize = 2 << 30;
/// Linux's usual read-ahead of 128 KiB, in sectors. A loop device may have much more.
const READ_AHEAD_SECTORS: &str = "256";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FileSystem {
    Ext4,
    Xfs,
    Btrfs,
}

impl FileSystem {
    fn format(self, image: &Path) -> io::Result<()> {
        let (program, options) = match self {
            // A lazy initialization would write during a measurement.
            FileSystem::Ext4 => {
                ("mkfs.ext4", "-q -b 4096 -N 4096 -E lazy_itable_init=0,lazy_journal_init=0,nodiscard")
            }
            FileSystem::Xfs => ("mkfs.xfs", "-q -K"),
            FileSystem::Btrfs => ("mkfs.btrfs", "-q -K"),
        };
        run(Command::new(program).args(options.split(' ')).arg(image)).map(drop)
    }
}

/// Dropping a volume discards its data. Drop its members first.
pub struct Volume {
    device: Arc<Device>,
    image: PathBuf,
    path: PathBuf,
    /// While mounted: the loop device, and its earlier read-ahead, which the kernel does not restore by itself.
    attached: Option<(String, String)>,
    /// If this process is killed, this file delays the unmounting until `/dev/fuse` is closed. The file system's last
    /// writes then fail instead of waiting forever.
    _namespace: File,
}

impl Volume {
    /// Mounts an empty volume without caps at `path`. Its image is the file beside it.
    pub fn new(path: &Path, file_system: FileSystem) -> io::Result<Volume> {
        fs::create_dir_all(path)?;
        let mut volume = Volume {
            device: Arc::new(Device::new(VOLUME_BYTES)),
            image: path.with_extension("image"),
            path: path.to_owned(),
            attached: None,
            _namespace: File::open("/proc/self/ns/mnt")?,
        };
        let channel = fuse::attach(&volume.image)?;
        let device = volume.device.clone();
        thread::spawn(move || fuse::serve(channel, &device));
        file_system.format(&volume.image)?;
        volume.mount()?;
        Ok(volume)
    }

    pub fn path(&self) -> &Path {
        &self.path
    }

    pub fn set_caps(&self, caps: Option<Caps>) {
        self.device.set_caps(caps);
    }

    pub fn counters(&self) -> Counters {
        self.device.counters()
    }

    /// Empties the page cache of the volume, as a reboot does. No member may run on it.
    pub fn remount(&mut self) -> io::Result<()> {
        self.unmount()?;
        self.mount()
    }

    /// From now on, no flush completes. Send SIGKILL to the members, and then call [`Volume::drain`].
    pub fn cut_power(&self) {
        self.device.cut();
    }

    /// Completes all requests without a lasting effect, so that killed members can exit.
    pub fn drain(&self) {
        self.device.drain();
    }

    /// Drops a random part of the unflushed sectors, mounts the volume again, and returns the number of bytes dropped.
    /// Drain all volumes first: a mount can wait for other loop devices.
    pub fn restore_power(&mut self, rng: &mut Rng) -> io::Result<usize> {
        self.unmount()?;
        let dropped = self.device.restore(rng);
        self.mount().map(|()| dropped)
    }

    fn mount(&mut self) -> io::Result<()> {
        run(mount()?.args(["-o", "loop"]).args([&self.image, &self.path]))?;
        let name = run(Command::new("findmnt").args(["-n", "-o", "SOURCE"]).arg(&self.path))?;
        self.attached = Some((name.clone(), run(Command::new("blockdev").args(["--getra", &name]))?));
        run(Command::new("blockdev").args(["--setra", READ_AHEAD_SECTORS, &name])).map(drop)
    }

    fn unmount(&mut self) -> io::Result<()> {
        let Some((name, read_ahead)) = self.attached.take() else { return Ok(()) };
        run(Command::new("blockdev").args(["--setra", &read_ahead, &name]))?;
        run(Command::new("umount").arg(&self.path)).map(drop)
    }
}

impl Drop for Volume {
    fn drop(&mut self) {
        self.device.set_caps(None);
        self.device.drain();
        // After an error, the mounts end with the sandbox.
        _ = self.unmount();
        _ = run(Command::new("umount").arg("--lazy").arg(&self.image));
    }
}
