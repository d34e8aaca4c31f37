//! `backup new-base`. The request is a note in the store, so it reaches whichever host writes.

use cobra::exit::{Outcome, write_line};
use jiff::Timestamp;

use super::options::StoreOptions;
use crate::{
    candidate::age,
    catalog::{Chain, timelines},
    error::Error,
    format::name::Note,
};

pub fn run(store: &StoreOptions<'_>) -> Outcome {
    let archive = store.open()?.archive;
    let now = Timestamp::now();
    let chains = Chain::load_all(&archive)?;

    let timeline = timelines(&chains)
        .into_iter()
        .rfind(|timeline| !timeline.is_unfinished())
        .ok_or(Error::Target("the backup location holds no backup".into()))?;
    let present = timeline
        .chains
        .iter()
        .min_by_key(|chain| (chain.is_unfinished(), now.duration_since(chain.until()).abs()))
        .expect("a timeline has a chain");

    archive.note(present.name, Note::BaseWanted(now))?;
    write_line(&format!(
        "Requested a new chain after {}. The latest restorable state of that chain is {}. A running backup \
         agent starts the new chain within a minute, and `quorate backup list` then shows it.",
        present.name,
        age(present.until())
    ))
}
