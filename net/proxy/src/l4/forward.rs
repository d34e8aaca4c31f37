//! Forwards each client connection to a member.
//!
//! Most connections are idle, so a direction takes its buffer only when data has arrived, and frees it after the write.
//! A direction that once fills its buffer carries large messages. From then on, the kernel moves its bytes through a pipe.

use super::remotes::Remotes;
use link::tcp::Profile;
use rustix::pipe::{PipeFlags, SpliceFlags, fcntl_setpipe_size, pipe_with, splice};
use std::{io, os::fd::OwnedFd, sync::Arc};
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _, Interest},
    net::{
        TcpListener, TcpStream,
        tcp::{OwnedReadHalf, OwnedWriteHalf},
    },
};

const BUFFER_BYTES: usize = 64 << 10;
/// The most bytes that one direction holds while its receiver is slow, as in Go.
const PIPE_BYTES: usize = 1 << 20;

/// Accepts and forwards connections until the process ends.
pub async fn serve(listener: TcpListener, remotes: Arc<Remotes>) {
    loop {
        let stream = link::tcp::accept(&listener, Profile::Go).await;
        crate::task::spawn(forward(stream, Arc::clone(&remotes)));
    }
}

/// Copies bytes both ways. As in etcd's gateway, both connections close when either side reaches end of stream.
async fn forward(client: TcpStream, remotes: Arc<Remotes>) {
    let Some(member) = remotes.connect().await else { return };

    let (from_client, to_client) = client.into_split();
    let (from_member, to_member) = member.into_split();
    tokio::select! {
        _ = copy(from_client, to_member) => {}
        _ = copy(from_member, to_client) => {}
    }
}

async fn copy(mut from: OwnedReadHalf, mut to: OwnedWriteHalf) -> io::Result<()> {
    loop {
        from.readable().await?;
        let mut buffer = Vec::with_capacity(BUFFER_BYTES);
        if from.read_buf(&mut buffer).await? == 0 {
            return Ok(());
        }
        to.write_all(&buffer).await?;

        // A process without free file descriptors goes on copying.
        if buffer.len() >= BUFFER_BYTES
            && let Ok(pipe) = pipe_with(PipeFlags::CLOEXEC)
        {
            drop(buffer);
            return copy_through(pipe, from.as_ref(), to.as_ref()).await;
        }
    }
}

async fn copy_through(
    (outlet, inlet): (OwnedFd, OwnedFd),
    from: &TcpStream,
    to: &TcpStream,
) -> io::Result<()> {
    // A user who has many large pipes gets the usual size, which is only slower.
    let _refused = fcntl_setpipe_size(&inlet, PIPE_BYTES);
    loop {
        // The pipe is empty here and has data below, so only a socket can make a call wait.
        let fill = || Ok(splice(from, None, &inlet, None, PIPE_BYTES, SpliceFlags::NONBLOCK)?);
        let mut bytes = from.async_io(Interest::READABLE, fill).await?;
        if bytes == 0 {
            return Ok(());
        }
        while bytes > 0 {
            let drain = || Ok(splice(&outlet, None, to, None, bytes, SpliceFlags::NONBLOCK)?);
            bytes -= to.async_io(Interest::WRITABLE, drain).await?;
        }
    }
}
