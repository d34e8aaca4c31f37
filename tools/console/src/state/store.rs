//! Lists the backup's store: for each request of the Backups page, and now and then for the doctor's checks.

use std::{cell::RefCell, sync::Arc, time::Duration};

use backup::{Inventory, Prospect, Source};
use doctor::survey::Backup;
use jiff::Timestamp;
use tokio::{sync::Mutex, task::spawn_blocking, time::sleep};

/// The pause between listings. A week of backups takes over a hundred requests to list, and a cloud charges for each.
const PAUSE: Duration = Duration::from_secs(60);
/// The first pause while a restore would not find exactly one latest state. It doubles up to [`PAUSE`]. That is normal for a
/// few seconds: before the first base, and while agents that have started together have a chain each.
const UNSETTLED_PAUSE: Duration = Duration::from_secs(1);

pub struct Store {
    source: Arc<Source>,
    pub url: String,
    pub uses_instance_credentials: bool,
    /// Locked during a listing, so that an older one never replaces a newer one.
    turn: Arc<Mutex<()>>,
    prospect: RefCell<Option<Result<Prospect, String>>>,
}

impl Store {
    pub fn new(source: Source, url: &str, uses_instance_credentials: bool) -> Store {
        let source = Arc::new(source);
        let url = url.to_owned();
        Store { source, url, uses_instance_credentials, turn: Arc::default(), prospect: RefCell::default() }
    }

    pub async fn run(&self) {
        let mut backoff = UNSETTLED_PAUSE;
        loop {
            let _shown_by_the_doctor = self.list().await;
            if matches!(&*self.prospect.borrow(), Some(Ok(Prospect { states, damage: None })) if states.len() == 1)
            {
                backoff = UNSETTLED_PAUSE;
                sleep(PAUSE).await;
            } else {
                sleep(backoff).await;
                backoff = PAUSE.min(2 * backoff);
            }
        }
    }

    /// Lists the store now. Also returns the time at which the listing has begun.
    pub async fn list(&self) -> Result<(Inventory, Timestamp), String> {
        let turn = self.turn.clone().lock_owned().await;
        let source = self.source.clone();
        let begun = Timestamp::now();
        let listed = spawn_blocking(move || {
            // The listing goes on if its request is cancelled.
            let _turn = turn;
            source.overview().map_err(|error| error.to_string())
        })
        .await;

        let (inventory, prospect) = match listed.unwrap_or_else(|error| Err(error.to_string())) {
            Ok((inventory, prospect)) => {
                (Ok((inventory, begun)), prospect.map_err(|error| error.to_string()))
            }
            Err(error) => (Err(error.clone()), Err(error)),
        };
        self.prospect.replace(Some(prospect));
        inventory
    }

    /// The facts for the doctor. The backup counts as being as old as it was when it was listed.
    pub fn facts(&self) -> Option<Backup> {
        Some(Backup {
            url: self.url.clone(),
            uses_instance_credentials: self.uses_instance_credentials,
            prospect: self.prospect.borrow().clone()?,
        })
    }
}
