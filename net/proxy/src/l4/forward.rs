//! Forwards each client connection to a member, with one fixed-size buffer per direction.

use super::remotes::Remotes;
use link::tcp::Profile;
use std::{io, sync::Arc};
use tokio::{
    io::{AsyncRead, AsyncWrite, BufReader, copy_buf},
    net::{TcpListener, TcpStream},
};

/// The buffer size for each direction.
const BUFFER_BYTES: usize = 64 * 1024;

/// Accepts and forwards connections until the process ends.
pub async fn serve(listener: TcpListener, remotes: Arc<Remotes>) {
    loop {
        let stream = crate::serve::accept(&listener, Profile::Go).await;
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

async fn copy(from: impl AsyncRead + Unpin, mut to: impl AsyncWrite + Unpin) -> io::Result<u64> {
    copy_buf(&mut BufReader::with_capacity(BUFFER_BYTES, from), &mut to).await
}
