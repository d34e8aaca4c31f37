//! Everything that outlives a request. It lives on one thread; only blocking work gets another.

pub mod board;
pub mod feed;
pub mod meter;
pub mod monitor;
pub mod series;
mod settings;
mod store;

use std::{rc::Rc, time::Duration};

use client::{Config, Login};
use keys::Cluster;
use tokio::{
    sync::{Mutex, Semaphore, SemaphorePermit},
    task::spawn_local,
};

use feed::Feeds;
use meter::Meter;
use monitor::{Health, Monitor};
pub use settings::Settings;
pub use store::Store;

/// Limit the requests that read keys at a time, and so their memory. Long requests have their own limit, so
/// that they hold up no others.
const READERS_MAX: usize = 3;
const LONG_READERS_MAX: usize = 2;

/// The endpoints and the login of a connection.
type Identity = (Vec<String>, Login);

pub struct Console {
    pub settings: Settings,
    pub monitor: Monitor,
    pub meter: Meter,
    pub feeds: Feeds,
    /// Locked during a login, so that a page's parts share one.
    connection: Mutex<Option<(Identity, Cluster)>>,
    readers: Semaphore,
    long_readers: Semaphore,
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
            connection: Mutex::default(),
            long_readers: Semaphore::new(LONG_READERS_MAX),
            readers: Semaphore::new(READERS_MAX),
            settings,
        });

        let shared = console.clone();
        spawn_local(async move {
            let Console { settings, monitor, .. } = &*shared;
            let store = async {
                if let Some(store) = &settings.store {
                    store.run().await;
                }
            };
            tokio::join!(monitor.run(settings), store)
        });

        console
    }

    /// Connects, unless an earlier request has. Without a leader, reads return what the member has.
    pub async fn cluster(&self) -> Result<Cluster, keys::Error> {
        let given = &self.settings.config;
        let health = self.monitor.health();
        if let Health::Refused(error) = health {
            return Err(error.into());
        }

        let endpoints =
            self.monitor.record().stand_ins(&given.endpoints).unwrap_or_else(|| given.endpoints.clone());
        let config = Config { endpoints, ..given.clone() };
        let timeout = self.settings.timeout;

        if health.lacks_leader() {
            // A login needs a leader, so the token of the surveys is used.
            let login = self.monitor.record().login.clone();
            return Ok(Cluster {
                allows_stale_reads: true,
                ..self.connect(Config { login, ..config }, timeout).await?
            });
        }
        self.connect(config, timeout).await
    }

    async fn connect(&self, config: Config, timeout: Duration) -> Result<Cluster, keys::Error> {
        let mut connection = self.connection.lock().await;
        let wanted = (config.endpoints.clone(), config.login.clone());
        if let Some((_, cluster)) = connection.as_ref().filter(|(known, _)| *known == wanted) {
            return Ok(cluster.clone());
        }

        let cluster = Cluster::connect(config, timeout).await?;
        *connection = Some((wanted, cluster.clone()));
        Ok(cluster)
    }

    pub async fn reader(&self) -> Result<Reader<'_>, keys::Error> {
        self.admit(&self.readers).await
    }

    /// For work that reads a whole prefix, or the whole history.
    pub async fn long_reader(&self) -> Result<Reader<'_>, keys::Error> {
        self.admit(&self.long_readers).await
    }

    async fn admit<'a>(&self, limit: &'a Semaphore) -> Result<Reader<'a>, keys::Error> {
        let cluster = self.cluster().await?;
        Ok(Reader { cluster, _permit: limit.acquire().await.expect("it is never closed") })
    }
}
