//! Measures the usage of one prefix at a time, on another thread.
//!
//! A measurement belongs to the page that has started it. No other page gets its result, so none shows old figures.

use std::{
    cell::{Cell, RefCell},
    ops::ControlFlow,
    path::{Path, PathBuf},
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
    usage::{self, Question, Usage},
};
use tokio::{runtime::Handle, task::spawn_blocking, time::Instant};

/// A measurement gives way to another if its page has not asked for it for this long.
const ABANDONED: Duration = Duration::from_secs(1);
/// The most tiles in a treemap.
const GROUPS_MAX: usize = 60;

pub struct Meter {
    /// Its lock keeps a measurement waiting until the one before has freed its memory and its snapshot.
    work_dir: Arc<Mutex<PathBuf>>,
    last_id: Cell<i64>,
    current: RefCell<Option<Rc<Measurement>>>,
}

pub struct Measurement {
    pub id: i64,
    /// The figures are no older than this.
    pub begun: Timestamp,
    asked: Cell<Instant>,
    pub work: Arc<Work>,
}

#[derive(Default)]
pub struct Work {
    done: AtomicU64,
    total: AtomicU64,
    is_stopped: AtomicBool,
    pub result: OnceLock<Result<Usage, Error>>,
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
        Meter { work_dir: Arc::new(Mutex::new(work_dir)), last_id: Cell::new(0), current: RefCell::default() }
    }

    /// Returns the measurement `id`, or else starts one of `prefix`. Returns `None` while another page's is running.
    pub fn measure(&self, cluster: Cluster, prefix: &[u8], id: Option<i64>) -> Option<Rc<Measurement>> {
        match &*self.current.borrow() {
            Some(own) if Some(own.id) == id => {
                own.asked.set(Instant::now());
                return Some(own.clone());
            }
            Some(other) if other.asked.get().elapsed() < ABANDONED => return None,
            _ => {}
        }

        self.last_id.update(|id| id + 1);
        let work = Arc::<Work>::default();
        let measurement = Rc::new(Measurement {
            id: self.last_id.get(),
            begun: Timestamp::now(),
            asked: Instant::now().into(),
            work: work.clone(),
        });
        // Dropping an unfinished measurement stops its work.
        self.current.replace(Some(measurement.clone()));

        let work_dir = self.work_dir.clone();
        let prefix = prefix.to_vec();
        spawn_blocking(move || {
            let work_dir = work_dir.lock().unwrap_or_else(PoisonError::into_inner);
            if work.is_stopped.load(Relaxed) {
                return;
            }
            let usage = Handle::current().block_on(tally(&cluster, &prefix, &work_dir, &work));
            work.result.get_or_init(|| usage);
        });
        Some(measurement)
    }

    /// Lets the next measurement start, once a page has got the result of this one.
    pub fn finish(&self, id: i64) {
        self.current.borrow_mut().take_if(|current| current.id == id);
    }
}

async fn tally(cluster: &Cluster, prefix: &[u8], work_dir: &Path, work: &Work) -> Result<Usage, Error> {
    let question = Question { prefix, depth: Question::usual_depth(prefix), limit: GROUPS_MAX };
    let mut on_progress = |done, total| {
        work.done.store(done, Relaxed);
        work.total.store(total, Relaxed);
        if work.is_stopped.load(Relaxed) { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
    };
    match usage::of_cluster(cluster, question, work_dir, &mut on_progress).await? {
        Some(usage) => Ok(usage),
        None => usage::of_listing(cluster, question, &mut on_progress).await,
    }
}
