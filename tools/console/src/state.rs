//! Everything that outlives a request. It lives on one thread; only blocking work gets another.

pub mod feed;
pub mod meter;
pub mod monitor;
pub mod series;
mod store;

use std::{cell::RefCell, path::PathBuf, rc::Rc, time::Duration};

use client::Config;
use doctor::Shell;
use keys::Cluster;
use tokio::{
    sync::{Semaphore, SemaphorePermit},
    task::spawn_local,
};

use feed::Feeds;
use meter::Meter;
use monitor::Monitor;
pub use store::Store;

/// Limits the requests that read keys at a time, and so their memory.
const READERS_MAX: usize = 3;

pub struct Settings {
    pub config: Config,
    /// The time limit of each call.
    pub timeout: Duration,
    pub may_write: bool,
    pub shell: Shell,
    pub work_dir: PathBuf,
    pub store: Option<Store>,
}

pub struct Console {
    pub settings: Settings,
    pub monitor: Monitor,
    pub meter: Meter,
    pub feeds: Feeds,
    connection: RefCell<Option<Cluster>>,
    readers: Semaphore,
}

/// The right to read keys, until it is dropped.
pub struct Reader<'a> {
    pub cluster: Cluster,
    _permit: SemaphorePermit<'a>,
}

impl Console {
    /// Begins to watch the cluster and the backup.
    pub fn start(settings: Settings) -> Rc<Console> {
        let console = Rc::new(Console {
            meter: Meter::new(settings.work_dir.clone()),
            monitor: Monitor::new(),
            feeds: Feeds::default(),
            connection: RefCell::default(),
            readers: Semaphore::new(READERS_MAX),
            settings,
        });
        let shared = console.clone();
        spawn_local(async move {
            let Console { settings, monitor, meter, .. } = &*shared;
            let store = async {
                if let Some(store) = &settings.store {
                    store.run().await;
                }
            };
            tokio::join!(
                monitor.run(&settings.config, settings.timeout, &settings.shell, settings.store.as_ref()),
                meter.run(),
                store
            )
        });
        console
    }

    /// Connects, unless an earlier request has. Without a leader, reads return what the member has.
    pub async fn cluster(&self) -> Result<Cluster, keys::Error> {
        let (given, health) = (&self.settings.config, self.monitor.health());
        let endpoints = health.stand_ins(&given.endpoints).unwrap_or_else(|| given.endpoints.clone());
        let known = self.connection.borrow().clone().filter(|known| known.client.endpoints() == endpoints);
        let cluster = match known {
            Some(cluster) => cluster,
            None => Cluster::connect(Config { endpoints, ..given.clone() }, self.settings.timeout).await?,
        };
        self.connection.replace(Some(cluster.clone()));
        Ok(Cluster { allows_stale_reads: health.lacks_leader(), ..cluster })
    }

    pub async fn reader(&self) -> Result<Reader<'_>, keys::Error> {
        let cluster = self.cluster().await?;
        Ok(Reader { cluster, _permit: self.readers.acquire().await.expect("it is never closed") })
    }
}
