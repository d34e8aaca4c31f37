//! Lets the small responses of a connection's streams share a system call.

use std::{
    future::poll_fn,
    io,
    pin::{Pin, pin},
    task::{Context, Poll},
};
use tokio::io::{AsyncRead, AsyncWrite, BufWriter, ReadBuf};

/// Holds a DATA frame of the default size, with its header.
const BUFFER_BYTES: usize = 17 << 10;

/// A stream without vectored writes. With those, h2 writes each frame of 256 bytes or more by itself; without, it gathers frames of up
/// to 1 KiB. It then writes a larger frame in two parts, which the buffer joins.
pub struct Gathering<S>(BufWriter<S>);

impl<S: AsyncWrite> Gathering<S> {
    pub fn new(stream: S) -> Gathering<S> {
        Gathering(BufWriter::with_capacity(BUFFER_BYTES, stream))
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin> AsyncRead for Gathering<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_read(cx, buffer)
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for Gathering<S> {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.0).poll_write(cx, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_shutdown(cx)
    }
}

/// Lets the tasks that are ready run before each poll of a connection, as grpc-go does. tokio would poll it right after the stream that
/// has woken it, and each event would then cost a system call of its own.
pub async fn after_ready_tasks<T>(connection: impl Future<Output = T>) -> T {
    let mut connection = pin!(connection);
    let mut has_yielded = false;
    poll_fn(|cx| {
        has_yielded = !has_yielded;
        if has_yielded {
            cx.waker().wake_by_ref();
            return Poll::Pending;
        }
        connection.as_mut().poll(cx)
    })
    .await
}
