//! Writes to the systemd journal in its native protocol, one datagram per line.

use super::{Level, queue::Entry};
use nix::{
    errno::Errno,
    fcntl::{FcntlArg, SealFlag, fcntl},
    sys::{
        memfd::{MFdFlags, memfd_create},
        socket::{ControlMessage, MsgFlags, UnixAddr, sendmsg},
    },
};
use notation::os_error;
use std::{
    fs::File,
    io::{self, IoSlice, Write},
    os::{fd::AsRawFd, unix::net::UnixDatagram},
    path::Path,
};

const SOCKET: &str = "/run/systemd/journal/socket";

#[derive(Debug)]
pub struct Journal {
    /// The socket is not connected; each datagram is addressed by path, so logging continues after a journal restart.
    socket: UnixDatagram,
    /// The program's name.
    identifier: String,
}

impl Journal {
    /// Fails if the journal's socket cannot be reached.
    pub fn find() -> io::Result<Journal> {
        let socket = UnixDatagram::unbound()?;
        UnixDatagram::unbound()?.connect(SOCKET).map_err(|error| {
            io::Error::other(format!("dial unixgram {SOCKET}: connect: {}", os_error(&error)))
        })?;
        let program = std::env::args_os().next().unwrap_or_default();
        let name = Path::new(&program).file_name().unwrap_or_default();
        Ok(Journal { socket, identifier: name.to_string_lossy().into_owned() })
    }

    pub fn write(&self, line: &Entry) -> io::Result<()> {
        let entry = entry(line, &self.identifier);
        let is_too_long = |code| code == Errno::EMSGSIZE as i32 || code == Errno::ENOBUFS as i32;
        match self.socket.send_to(&entry, SOCKET) {
            Err(error) if error.raw_os_error().is_some_and(is_too_long) => self.send_file(&entry),
            sent => sent.map(drop),
        }
    }

    /// Sends an entry that is too long for a datagram as a memfd, sealed so that the journal can trust it.
    fn send_file(&self, entry: &[u8]) -> io::Result<()> {
        let file = sealed_file(entry)?;
        let descriptors = [file.as_raw_fd()];
        sendmsg(
            self.socket.as_raw_fd(),
            &[IoSlice::new(&[])],
            &[ControlMessage::ScmRights(&descriptors)],
            MsgFlags::empty(),
            Some(&UnixAddr::new(SOCKET)?),
        )?;
        Ok(())
    }
}

/// Returns a memfd with exactly the four seals that older releases of journald demand. Linux before 5.1 knows no other.
fn sealed_file(content: &[u8]) -> io::Result<File> {
    let file = memfd_create(c"journal", MFdFlags::MFD_CLOEXEC | MFdFlags::MFD_ALLOW_SEALING)?;
    let mut file = File::from(file);
    file.write_all(content)?;

    let seals =
        SealFlag::F_SEAL_SEAL | SealFlag::F_SEAL_SHRINK | SealFlag::F_SEAL_GROW | SealFlag::F_SEAL_WRITE;
    fcntl(&file, FcntlArg::F_ADD_SEALS(seals))?;
    Ok(file)
}

/// Encodes a journal entry. The message ends with a newline, so it needs the length-prefixed encoding.
fn entry(line: &Entry, identifier: &str) -> Vec<u8> {
    // The severities of syslog(3).
    let priority = match line.level {
        Level::Debug => 7,
        Level::Info => 6,
        Level::Warn => 4,
        Level::Error => 3,
        Level::DPanic | Level::Panic | Level::Fatal => 2,
    };

    let package = Path::new(&line.caller).parent().map_or(".".into(), Path::to_string_lossy);
    let mut entry = format!("PRIORITY={priority}\nMESSAGE\n").into_bytes();
    entry.extend_from_slice(&(line.text.len() as u64).to_le_bytes());
    entry.extend_from_slice(&line.text);
    entry.extend_from_slice(format!("\nPACKAGE={package}\nSYSLOG_IDENTIFIER={identifier}\n").as_bytes());
    entry
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_becomes_fields() {
        let line = Entry { level: Level::Warn, caller: "src/server.rs:9".into(), text: b"{}\n".into() };
        assert_eq!(
            entry(&line, "etcd"),
            b"PRIORITY=4\nMESSAGE\n\x03\0\0\0\0\0\0\0{}\n\nPACKAGE=src\nSYSLOG_IDENTIFIER=etcd\n"
        );
    }

    #[test]
    fn a_long_line_has_only_the_seals_that_journald_knows() {
        // `vm.memfd_noexec` makes the kernel add `F_SEAL_EXEC`.
        const SEAL_EXEC: i32 = 0x20;
        let seals = fcntl(sealed_file(b"line").unwrap(), FcntlArg::F_GET_SEALS).unwrap();
        assert_eq!(seals & !SEAL_EXEC, 0xf);
    }
}
