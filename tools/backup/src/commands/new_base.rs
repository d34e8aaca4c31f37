//! `backup new-base`. The request is a note in the store, so it reaches whichever host writes.

use cobra::{
    exit::{Outcome, write_line},
    flag::Flags,
};
use jiff::Timestamp;

use crate::{
    candidate::age,
    catalog::{Chain, eras},
    error::Error,
    flags::FROM,
    format::name::Note,
    source::Source,
};

pub fn run(flags: &Flags) -> Outcome {
    let archive = Source::open(flags.string(FROM.name), flags)?.archive;
    let now = Timestamp::now();
    let chains = Chain::load_all(&archive)?;

    let era = eras(&chains)
        .into_iter()
        .rfind(|era| !era.is_unfinished())
        .ok_or(Error::Target("the store holds no backup".into()))?;
    let present = era
        .chains
        .iter()
        .min_by_key(|chain| (chain.is_unfinished(), now.duration_since(chain.until()).abs()))
        .expect("an era has a chain");

    archive.note(present.name, Note::BaseWanted(now))?;
    write_line(&format!(
        "Asked for a successor of {}, whose end is {}. A running writer begins it within a minute; `quorate backup list` shows it.",
        present.name,
        age(present.until())
    ))
}
