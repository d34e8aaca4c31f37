//! Lists the backup's store now and then.

use std::{cell::RefCell, rc::Rc, sync::Arc, time::Duration};

use backup::{Inventory, Prospect, Source};
use doctor::survey::Backup;
use jiff::Timestamp;
use tokio::{sync::Notify, task::spawn_blocking, time::sleep};

/// The pause between listings. A week of backups takes over a hundred requests to list, and a cloud charges for each.
const PAUSE: Duration = Duration::from_secs(60);
/// The first pause while the store has nothing to restore, as before a writer's first base. It doubles up to [`PAUSE`].
const EMPTY_PAUSE: Duration = Duration::from_secs(1);
/// A page that shows the backup accepts a listing of this many seconds, if the last took less than a second.
const SHOWN_SECONDS_MAX: i64 = 5;

pub struct Store {
    source: Arc<Source>,
    pub url: String,
    pub uses_instance_credentials: bool,
    listing: RefCell<Option<Rc<Listing>>>,
    wanted: Notify,
}

pub struct Listing {
    pub begun: Timestamp,
    ended: Timestamp,
    pub inventory: Result<Inventory, String>,
    prospect: Result<Prospect, String>,
}

impl Store {
    pub fn new(source: Source, url: &str, uses_instance_credentials: bool) -> Store {
        let source = Arc::new(source);
        let url = url.to_owned();
        Store { source, url, uses_instance_credentials, listing: RefCell::default(), wanted: Notify::new() }
    }

    pub async fn run(&self) {
        let mut pause = Duration::ZERO;
        loop {
            let source = self.source.clone();
            let begun = Timestamp::now();
            let listed = spawn_blocking(move || source.overview().map_err(|error| error.to_string())).await;

            let (inventory, prospect) = match listed.unwrap_or_else(|error| Err(error.to_string())) {
                Ok((inventory, prospect)) => (Ok(inventory), prospect.map_err(|error| error.to_string())),
                Err(error) => (Err(error.clone()), Err(error)),
            };
            let is_empty = prospect.as_ref().is_ok_and(|prospect| prospect.states.is_empty());
            pause = if is_empty { (2 * pause).clamp(EMPTY_PAUSE, PAUSE) } else { PAUSE };

            self.listing.replace(Some(Rc::new(Listing {
                begun,
                ended: Timestamp::now(),
                inventory,
                prospect,
            })));

            tokio::select! { () = sleep(pause) => (), () = self.wanted.notified() => () }
        }
    }

    /// Returns the last listing, and asks for the next one early if that is cheap.
    pub fn show(&self) -> Option<Rc<Listing>> {
        let listing = self.listing.borrow().clone()?;
        let is_cheap = listing.ended.duration_since(listing.begun).as_secs() == 0;
        if is_cheap && Timestamp::now().duration_since(listing.ended).as_secs() >= SHOWN_SECONDS_MAX {
            self.wanted.notify_waiters();
        }
        Some(listing)
    }

    /// The facts for the doctor. The backup counts as being as old as it was when it was listed.
    pub fn facts(&self) -> Option<Backup> {
        let listing = self.listing.borrow().clone()?;
        Some(Backup {
            url: self.url.clone(),
            uses_instance_credentials: self.uses_instance_credentials,
            prospect: listing.prospect.clone(),
        })
    }
}
