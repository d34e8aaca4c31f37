//! Reads the sources in `--from`: files, continuous backups and the directories of stopped members.

use std::{fs, os::unix::fs::FileExt as _, path::Path};

use crate::planner::{BackupInfo, Damage, Data, Directory, Host, Kind, Source, salvage_advice};
use backup::{Rebuilt, Target};
use cobra::exit::refused;
use cobra::{
    complain,
    exit::{Failure, bad_args},
};
use follow::Interrupt;
use notation::os_error;
use rustix::fs::{FlockOperation, flock};
use terminal::{argument, line};

use crate::options::{Options, ReadOptions};

/// The first bytes of compressed files, each with the program that unpacks it.
const DECOMPRESSORS: [(&[u8], &str); 5] = [
    (b"\x1f\x8b", "gunzip"),
    (b"\x28\xb5\x2f\xfd", "unzstd"),
    (b"\xfd7zX", "unxz"),
    (b"BZh", "bunzip2"),
    (b"PK", "unzip"),
];

/// Classifies the values of `--from`, and checks the flags that depend on them.
pub fn kinds(options: &Options<'_>) -> Result<Vec<Kind>, Failure> {
    let kind = |name: &String| match fs::metadata(name) {
        _ if name.contains("://") => backup::Source::check_url(name).map(|()| Kind::Backup),
        Ok(found) if !found.is_dir() => Ok(Kind::File),
        Ok(_) if Path::new(name).join("member").exists() => Ok(Kind::Directory),
        Ok(_) => Ok(Kind::Backup),
        Err(error) => Err(refused(format!("--from {}: {}", argument(name), os_error(&error)))),
    };

    options.read.replay.target.resolve()?;
    let kinds = options.from.iter().map(kind).collect::<Result<Vec<_>, _>>()?;
    match options.backup_flag {
        Some(flag) if !kinds.contains(&Kind::Backup) => {
            Err(bad_args(format!("--{flag} needs a continuous backup in --from")))
        }
        _ => Ok(kinds),
    }
}

pub fn read_all(host: &Host, options: &Options<'_>, interrupt: &Interrupt) -> Result<Vec<Source>, Failure> {
    let given = options.from.iter().zip(kinds(options)?);
    let mut sources = Vec::new();
    for (name, kind) in given.filter(|(name, _)| **name != host.directory.data) {
        complain!("Reading {} ...", argument(name));
        sources.push(match kind {
            Kind::File => file(name)?,
            Kind::Backup => store(name, &options.read, interrupt)?,
            _ => Source::directory(&Directory { data: name.clone(), wal: None }, kind)?,
        });
    }
    Ok(sources)
}

pub fn file(name: &str) -> Result<Source, Failure> {
    let shown = argument(name);
    let file = fs::File::open(name).map_err(|error| refused(format!("{shown}: {}", os_error(&error))))?;
    if flock(&file, FlockOperation::NonBlockingLockShared) == Err(rustix::io::Errno::WOULDBLOCK) {
        return Err(refused(format!("{shown} is in use. Stop that member first.")));
    }

    let mut source = Source::new(name, Kind::File);
    match follow::snapshot::read(name.as_ref(), Data::of_files) {
        Ok(data) => source.data = Some(data),
        Err(follow::Error::File { reason, .. }) => {
            let mut head = [0; 4];
            let _too_short = file.read_exact_at(&mut head, 0);
            let text = match DECOMPRESSORS.iter().find(|(magic, _)| head.starts_with(magic)) {
                Some((_, program)) => {
                    format!("it is compressed. Unpack it with {program}, and give the result.")
                }
                None => format!("{}. {}", line(reason), salvage_advice(name.as_ref())),
            };
            source.damage = Some(Damage { text, end: None });
        }
        Err(error) => return Err(refused(error)),
    }
    Ok(source)
}

/// Rebuilds the wanted state. A damaged backup gives the latest state that works, unless a moment is wanted.
fn store(url: &str, options: &ReadOptions, interrupt: &Interrupt) -> Result<Source, Failure> {
    let dir = options.work_dir.check()?;
    let wanted = options.replay.wanted(&dir, interrupt)?;
    let store = backup::Source::open_with(url, &options.access)?;
    let unusable = |error: backup::Error| refused(format!("{}: {error}", argument(url)));

    let mut source = Source::new(url, Kind::Backup);
    let rebuilt = match store.rebuild(wanted) {
        Err(error) if error.is_damage() => {
            let (part, end) = store.rebuild_intact_part(wanted).map_err(unusable)?;
            source.damage =
                Some(Damage { text: backup::explain_damage(&error, part.as_ref()), end: Some(end) });
            if wanted.target == Target::Latest { part } else { None }
        }
        rebuilt => Some(rebuilt.map_err(unusable)?),
    };

    if let Some(Rebuilt { replayed, label, revision_max, hides_history }) = rebuilt {
        let has_other_history = hides_history || !wanted.selector.is_empty();
        let time = backup::moment::show(replayed.time);
        source.backup = Some(BackupInfo {
            time,
            age: backup::age(replayed.time),
            revision_max,
            has_other_history,
            label,
        });

        let (mut remains, copy) = replayed.replica.into_remains().map_err(refused)?;
        remains.survivor.cluster_id = replayed.chain.cluster_id;
        source.data = Some(Data::of_files(remains).map_err(refused)?);
        source.copy = Some(copy);
    }
    Ok(source)
}
