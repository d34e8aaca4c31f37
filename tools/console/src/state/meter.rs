//! Measures the usage of one prefix at a time, on another thread, and remembers the results for a while.

use std::{
    cell::{Cell, RefCell},
    ops::ControlFlow,
    path::PathBuf,
    rc::Rc,
    sync::{
        Arc, Mutex, OnceLock, PoisonError,
        atomic::{AtomicBool, AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use jiff::Timestamp;
use keys::{
    Cluster, Error,
    usage::{self, Download, Question, Usage},
};
use tokio::{
    runtime::Handle,
    task::spawn_blocking,
    time::{Instant, sleep},
};

/// The results, and a snapshot of Go etcd, are dropped this long after the first measurement has begun.
const KEEP: Duration = Duration::from_secs(120);
/// A measurement gives way to another if no page has asked for it for this long.
const ABANDONED: Duration = Duration::from_secs(1);
const RESULTS_MAX: usize = 32;
/// The most tiles in a treemap.
const GROUPS_MAX: usize = 60;

pub struct Meter {
    work_dir: PathBuf,
    /// The start of the first measurement. No result is older, not even one from Go etcd's snapshot.
    begun: Cell<Option<Instant>>,
    /// The last may be unfinished.
    measurements: RefCell<Vec<Rc<Measurement>>>,
    /// Its lock also keeps a second measurement waiting until the first has freed its memory.
    download: RefCell<Arc<Mutex<Download>>>,
}

pub struct Measurement {
    prefix: Vec<u8>,
    asked: Cell<Instant>,
    pub work: Arc<Work>,
}

#[derive(Default)]
pub struct Work {
    done: AtomicU64,
    total: AtomicU64,
    is_stopped: AtomicBool,
    pub result: OnceLock<Result<(Usage, Timestamp), Error>>,
}

impl Work {
    /// The amount that is done, and the total, which is 0 while it is unknown.
    pub fn progress(&self) -> (u64, u64) {
        (self.done.load(Relaxed), self.total.load(Relaxed))
    }
}

impl Drop for Measurement {
    fn drop(&mut self) {
        self.work.is_stopped.store(true, Relaxed);
    }
}

impl Meter {
    pub fn new(work_dir: PathBuf) -> Meter {
        let download = RefCell::new(Arc::new(Mutex::new(Download::new(work_dir.clone()))));
        Meter { work_dir, begun: Cell::default(), measurements: RefCell::default(), download }
    }

    /// Drops old results, unless a page is waiting for one.
    pub async fn run(&self) {
        loop {
            sleep(KEEP / 24).await;
            let is_old = self.begun.get().is_some_and(|time| time.elapsed() > KEEP);
            if is_old && self.measurements.borrow().iter().all(|it| it.asked.get().elapsed() > ABANDONED) {
                self.forget();
            }
        }
    }

    pub fn forget(&self) {
        self.begun.set(None);
        self.measurements.borrow_mut().clear();
        let old = self.download.replace(Arc::new(Mutex::new(Download::new(self.work_dir.clone()))));
        // A snapshot is freed in steps, each with a sync.
        spawn_blocking(move || drop(old));
    }

    /// The next request for such a prefix then measures again.
    pub fn drop_failures(&self) {
        self.measurements.borrow_mut().retain(|it| !it.work.result.get().is_some_and(Result::is_err));
    }

    /// Returns the measurement of `prefix`, which may only have begun. Returns `None` while another page's is running.
    pub fn measure(&self, cluster: Cluster, prefix: &[u8]) -> Option<Rc<Measurement>> {
        let mut all = self.measurements.borrow_mut();
        if let Some(known) = all.iter().find(|it| it.prefix == prefix) {
            known.asked.set(Instant::now());
            return Some(known.clone());
        }

        // Dropping an unfinished measurement stops its work.
        all.retain(|it| it.work.result.get().is_some() || it.asked.get().elapsed() < ABANDONED);
        if all.iter().any(|it| it.work.result.get().is_none()) {
            return None;
        } else if all.len() == RESULTS_MAX {
            all.remove(0);
        }

        self.begun.set(self.begun.get().or(Some(Instant::now())));
        let work = Arc::<Work>::default();
        let download = self.download.borrow().clone();
        let prefix = prefix.to_vec();
        all.push(Rc::new(Measurement {
            prefix: prefix.clone(),
            asked: Instant::now().into(),
            work: work.clone(),
        }));

        spawn_blocking(move || {
            let mut download = download.lock().unwrap_or_else(PoisonError::into_inner);
            let usage = Handle::current().block_on(tally(&cluster, &prefix, &mut download, &work));
            work.result.get_or_init(|| usage.map(|usage| (usage, Timestamp::now())));
        });

        all.last().cloned()
    }
}

async fn tally(
    cluster: &Cluster,
    prefix: &[u8],
    download: &mut Download,
    work: &Work,
) -> Result<Usage, Error> {
    // At the top, one level would show all of Kubernetes as one tile.
    let question = Question { prefix, depth: if prefix.is_empty() { 2 } else { 1 }, limit: GROUPS_MAX };
    let mut on_progress = |done, total| {
        work.done.store(done, Relaxed);
        work.total.store(total, Relaxed);
        if work.is_stopped.load(Relaxed) { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
    };
    match usage::of_cluster(cluster, question, download, &mut on_progress).await? {
        Some(usage) => Ok(usage),
        None => usage::of_listing(cluster, question, &mut on_progress).await,
    }
}
