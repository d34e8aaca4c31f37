//! Forwards each client connection to a member.
//!
//! Most connections are idle, so a direction takes its buffer only when data has arrived, and frees it after the write.

use super::remotes::Remotes;
use link::tcp::Profile;
use std::{io, sync::Arc};
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::{
        TcpListener, TcpStream,
        tcp::{OwnedReadHalf, OwnedWriteHalf},
    },
};

/// The most bytes that one direction holds while its receiver is slow.
const BUFFER_BYTES: usize = 64 * 1024;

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
    }
}
