//! Snapshot transfers. Each has its own thread and connection, and reports to the peer thread through the mailbox.
//!
//! The request body is `[u64 big-endian length][raftpb.Message]`, followed by a database image of any size.

mod receive;
mod send;
mod socket;

pub(crate) use receive::{Question, Receiver};
pub(crate) use send::{Sender, Sent};

/// Bytes of the image that are read or written at once.
const CHUNK_BYTES: usize = 256 << 10;

/// Formats a size as in etcd's log, such as `22 MB`: decimal units, with one decimal place for values below ten.
fn size_text(bytes: u64) -> String {
    const UNITS: [&str; 7] = ["B", "kB", "MB", "GB", "TB", "PB", "EB"];
    if bytes < 10 {
        return format!("{bytes} B");
    }

    let exponent = bytes.ilog10() / 3;
    let value = (bytes as f64 / 1000f64.powi(exponent as i32) * 10.0 + 0.5).floor() / 10.0;
    let digits = usize::from(value < 10.0);
    format!("{value:.digits$} {}", UNITS[exponent as usize])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes() {
        for (bytes, text) in [(9, "9 B"), (82, "82 B"), (1050, "1.1 kB"), (22_020_096, "22 MB")] {
            assert_eq!(size_text(bytes), text);
        }
    }
}
