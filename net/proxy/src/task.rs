//! Starts tasks.

use std::pin::Pin;
use tokio::task::JoinHandle;

pub type BoxFuture<T> = Pin<Box<dyn Future<Output = T> + Send>>;

/// Like [`tokio::spawn`], but boxes the future, so that tokio's task code is compiled once instead of for each future.
pub fn spawn(future: impl Future<Output = ()> + Send + 'static) -> JoinHandle<()> {
    tokio::spawn(Box::pin(future) as BoxFuture<()>)
}
