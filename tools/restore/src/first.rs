//! The restore on the first host: from the sources to the only member of a new cluster.

use std::hash::{BuildHasher as _, RandomState};

use backup::{
    REVISION_MARGIN, Target, Wanted,
    flags::{CHAIN, IDENTITY, INSTANCE, TO_REVISION, TO_TIME},
};
use cobra::{
    complain,
    exit::{Failure, Outcome, write_line},
    flag::Flags,
};
use ctl::{Directory, Session};
use follow::Interrupt;
use member::restart::recover::{self, Founder};
use terminal::argument;

use crate::{
    choice,
    dialogue::{bad_args, confirm, refused},
    host::Host,
    report, running,
    source::{Kind, Source},
};

/// The flags that only a continuous backup can use.
pub const OF_BACKUP: [&str; 6] =
    [TO_TIME.name, TO_REVISION.name, CHAIN.name, IDENTITY.name, INSTANCE.name, "skip-hash-check"];

pub fn run(mut host: Host, flags: &Flags, session: &Session, interrupt: &Interrupt) -> Outcome {
    kinds_of_from(flags)?;
    // The quick refusals come before any download. The default endpoint may belong to another cluster.
    let mut sources = vec![Source::directory(&host.directory, Kind::Own)?];
    if flags.changed("endpoints") || flags.changed("discovery-srv") {
        for endpoint in &session.config.endpoints {
            running::ask(endpoint, &mut sources, session)?;
        }
    }
    sources.extend(read_from(&host, flags, interrupt)?);
    running::find(&mut sources, flags.bool("force"), session)?;
    let at = choose(&sources, flags)?;

    let chosen = &sources[at];
    let facts = chosen.facts.clone().expect("it is usable");
    let is_in_place = matches!(chosen.kind, Kind::Own | Kind::Running);
    running::check_minority(&sources, &facts, is_in_place && !flags.changed("use"))?;
    if chosen.kind == Kind::Running {
        return Err(refused(report::elsewhere(&facts, flags)));
    }
    host.identify(&running::known_members(&sources))?;
    let next_steps = report::next_steps(&host, &sources, at, flags);
    if chosen.kind == Kind::Own && chosen.is_unstarted {
        return write_line(&format!("{} is restored already.\n\n{next_steps}", argument(&chosen.name)));
    }
    host.check_stopped()?;
    write_line(&report::plan(&host, &sources, at))?;
    if !confirm("Restore?", flags)? {
        return Ok(());
    }
    if !flags.bool("yes") {
        check_again(&mut sources, flags, session)?;
    }
    write(&host, sources, at, flags)?;
    write_line(&next_steps)
}

/// Classifies the values of `--from`, and checks the flags that depend on them.
fn kinds_of_from(flags: &Flags) -> Result<Vec<Kind>, Failure> {
    backup::target(flags)?;
    let kinds = flags.strings("from").iter().map(|name| Kind::of(name)).collect::<Result<Vec<_>, _>>()?;
    match OF_BACKUP.iter().find(|flag| flags.changed(flag) && !kinds.contains(&Kind::Backup)) {
        Some(flag) => Err(bad_args(format!("--{flag} needs a continuous backup in --from"))),
        None => Ok(kinds),
    }
}

/// Reads the sources in `--from`.
pub fn read_from(host: &Host, flags: &Flags, interrupt: &Interrupt) -> Result<Vec<Source>, Failure> {
    let target = backup::target(flags)?;
    let given = flags.strings("from").iter().zip(kinds_of_from(flags)?);
    let mut sources = Vec::new();
    for (name, kind) in given.filter(|(name, _)| **name != host.directory.data) {
        complain!("Reading {} ...", argument(name));
        sources.push(match kind {
            Kind::File => Source::file(name, &follow::flags::work_dir(flags)?)?,
            Kind::Backup => {
                let (selector, checks_hash) = (flags.string("chain"), !flags.bool("skip-hash-check"));
                let dir = &follow::flags::work_dir(flags)?;
                Source::backup(name, Wanted { target, selector, checks_hash, dir, interrupt }, flags)?
            }
            _ => Source::directory(&Directory { data: name.clone(), wal: None }, kind)?,
        });
    }
    Ok(sources)
}

/// Prints the sources, and returns the position of the one to restore.
pub fn choose(sources: &[Source], flags: &Flags) -> Result<usize, Failure> {
    let is_earlier = backup::target(flags)? != Target::Latest;
    let choice = named(sources, is_earlier, flags)?.map_or_else(|| choice::newest(sources, is_earlier), Ok);
    write_line(&report::table(sources, choice.ok()))?;
    choice.map_err(|doubt| refused(report::doubt(doubt, sources)))
}

/// The position of the source in `--use`.
fn named(sources: &[Source], is_earlier: bool, flags: &Flags) -> Result<Option<usize>, Failure> {
    if !flags.changed("use") {
        return Ok(None);
    }
    match sources.iter().position(|source| source.name == flags.string("use") && source.facts.is_some()) {
        None => {
            Err(bad_args("--use must repeat --data-dir or a --from, and that source must have intact data"))
        }
        Some(at) if is_earlier && sources[at].kind != Kind::Backup => {
            Err(bad_args("only a continuous backup has earlier moments"))
        }
        at => Ok(at),
    }
}

/// Members may have come back while the question was open.
fn check_again(sources: &mut Vec<Source>, flags: &Flags, session: &Session) -> Outcome {
    let count = sources.len();
    running::find(sources, flags.bool("force"), session)?;
    if sources.len() == count {
        Ok(())
    } else {
        Err(refused("a member has come back. Run this command again."))
    }
}

pub fn write(host: &Host, mut sources: Vec<Source>, at: usize, flags: &Flags) -> Outcome {
    let is_earlier = backup::target(flags)? != Target::Latest;
    let chosen = &sources[at];
    // The chosen source comes first.
    let related =
        || [chosen].into_iter().chain(sources.iter().filter(|other| choice::is_one_cluster(chosen, other)));
    let cluster_id =
        related().flat_map(|source| &source.facts).map(|facts| facts.cluster_id).find(|id| *id != 0);
    let of_history = |other: &&Source| choice::continues(chosen, other) || choice::continues(other, chosen);
    let label = related().filter(of_history).find_map(|source| source.label.clone());
    let revision_max = sources.iter().map(|source| source.revision_max).max().unwrap_or(0);
    let founder = Founder {
        name: host.name.clone(),
        peer_urls: host.peer_urls.clone(),
        // The standard library seeds its hash keys from the operating system.
        random: RandomState::new().hash_one(()),
        revision: revision_max
            .checked_add(REVISION_MARGIN)
            .ok_or_else(|| refused("the revision is too large"))?,
        is_choice: is_earlier
            || chosen.is_outvoted
            || related().any(|other| !choice::continues(chosen, other)),
        label: label.map(|label| (follow::LABEL_KEY.into(), label.into())),
    };
    let mut remains = sources[at].remains.take().expect("it does not run");
    remains.survivor.cluster_id = cluster_id.unwrap_or(0);
    let new = host.replace_data(|disk, layout| recover::prepare_from(disk, layout, remains, founder))?;
    write_line(&format!(
        "Restored revision {} as the new cluster {:x}. It goes on at revision {}, so that watchers read their keys again.\n",
        new.old_revision, new.cluster_id, new.revision
    ))
}
