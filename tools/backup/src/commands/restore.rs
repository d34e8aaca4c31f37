//! `backup restore`. The snapshot gets its name only when it is whole and durable.

use std::path::Path;

use cobra::{
    exit::{self, Failure, Outcome, write_out},
    flag::Flags,
};
use follow::{Interrupt, Replica, Scratch};
use jiff::Timestamp;
use notation::os_error;
use terminal::argument;

use crate::{
    candidate::age,
    catalog::Target,
    error::Error,
    flags::{CHAIN, FROM, TO_REVISION, TO_TIME},
    moment::show,
    replay::Replayed,
    source::{REVISION_MARGIN, Rebuilt, Source, Wanted, target},
};

pub struct Restored {
    pub snapshot: Scratch,
    pub report: String,
    /// The name and a peer URL of each.
    voters: Vec<(String, String)>,
    /// The amount that raises the revision above all that clients have seen.
    pub bump: i64,
}

pub fn run(flags: &Flags, interrupt: &Interrupt) -> Outcome {
    let (target, output) = (target(flags)?, flags.string("output"));
    let path = Path::new(output);
    if path.file_name().is_none() || output.ends_with('/') || path.symlink_metadata().is_ok() {
        return Err(Failure::new(
            exit::BAD_ARGS,
            format!("--output {output:?} must name a file that does not exist"),
        ));
    }
    let dir = path.parent().filter(|dir| !dir.as_os_str().is_empty()).unwrap_or(Path::new("."));
    let failed = |error| Failure::new(exit::ERROR, format!("cannot write {output:?}: {}", os_error(&error)));
    let Restored { snapshot, report, voters, bump } = restore(flags, target, (dir, output), interrupt)?;
    snapshot.publish(path).map_err(failed)?;
    write_out((report + &next_steps(output, &voters, bump, Timestamp::now().as_second())).as_bytes())
}

/// Makes a snapshot without a name in `dir`. The report says that it went to `output`.
pub fn restore(
    flags: &Flags,
    target: Target,
    (dir, output): (&Path, &str),
    interrupt: &Interrupt,
) -> Result<Restored, Failure> {
    let source = Source::open(flags.string(FROM.name), flags)?;
    let (selector, checks_hash) = (flags.string(CHAIN.name), !flags.bool("skip-hash-check"));
    let Rebuilt { replayed, label, revision_max, hides_history } =
        source.rebuild(Wanted { target, selector, checks_hash, dir, interrupt })?;
    let Replayed { replica, chain, time, entries, .. } = replayed;

    let state = replica.state();
    let mut report = format!(
        "Restored revision {}, as of {}, to {}.\nKeys: {}. Leases: {}. Entries replayed: {entries}, from {chain}.\nThis state is {}.\n",
        replica.revision(),
        show(time),
        argument(output),
        state.mvcc().keys_of_clients(),
        state.leases().len(),
        age(time),
    );
    if hides_history {
        report += "WARNING: the store has older data that this state does not continue, as after hosts have come back empty. \
                   A restore without a target shows it.\n";
    }
    let voters = state
        .members()
        .voters()
        .filter_map(|member| Some((member.name_or_id(), member.peer_urls.first()?.clone())))
        .collect();
    let ahead = revision_max - replica.revision();
    let snapshot = replica.into_labeled_snapshot(label).map_err(Error::from)?;
    interrupt.check().map_err(Error::from)?;
    Ok(Restored { snapshot, report, voters, bump: ahead.saturating_add(REVISION_MARGIN) })
}

/// Like [`restore`], if `--from` names a snapshot or a database.
pub fn restore_file(flags: &Flags, dir: &Path, output: &str) -> Result<Restored, Failure> {
    let file = flags.string(FROM.name);
    let of_backup = [TO_TIME.name, TO_REVISION.name, CHAIN.name, "skip-hash-check"];
    if let Some(name) = of_backup.iter().find(|name| flags.changed(name)) {
        return Err(Failure::new(exit::BAD_ARGS, format!("--{name} needs a continuous backup in --from")));
    }
    let replica =
        Scratch::new(dir).and_then(|copy| Replica::open_file(Path::new(file), copy)).map_err(Error::from)?;
    let report = format!(
        "Restored revision {}, from {}, to {}.\nKeys: {}.\n",
        replica.revision(),
        argument(file),
        argument(output),
        replica.state().mvcc().keys_of_clients()
    );
    let snapshot = replica.into_snapshot().map_err(Error::from)?;
    Ok(Restored { snapshot, report, voters: Vec::new(), bump: REVISION_MARGIN })
}

/// `voters` has the name and a peer URL of each.
fn next_steps(output: &str, voters: &[(String, String)], bump: i64, unique: i64) -> String {
    let raise = format!("--bump-revision {bump} --mark-compacted");
    let file = if output.starts_with('-') { format!("./{output}") } else { output.to_owned() };
    let restore = format!(
        "etcdutl snapshot restore {} --data-dir DIR --initial-cluster-token restored-{unique} {raise}",
        argument(&file)
    );
    let cluster: Vec<String> = voters.iter().map(|(name, url)| format!("{name}={url}")).collect();
    let mut text =
        "\nTo make a cluster of it, stop all members and move their data directories (DIR) away.\n\
                    If they have a --wal-dir, move that away too, and add the flag to the command.\n\n\
                    With a static list of members, copy the file to each host, and run its line there:\n\n"
            .to_owned();
    for (name, url) in voters {
        let (name, url, cluster) = (argument(name), argument(url), argument(cluster.join(",")));
        text += &format!(
            "  {restore} --name {name} --initial-advertise-peer-urls {url} --initial-cluster {cluster}\n"
        );
    }
    text + &format!(
        "\nUnder auto, run this on one host only:\n\n  {restore}\n\n\
         These flags raise the revision above all that the backup has seen, so that clients read their keys again:\n\n  {raise}\n\n\
         Give DIR to the user that runs the member, and start all members as usual. Restart kube-apiserver, if there is one.\n"
    )
}

#[cfg(test)]
mod tests {
    #[test]
    fn names_stay_text_in_the_printed_commands() {
        let text = super::next_steps("-my $x.db", &[("a;b\x1b".into(), "http://a:1".into())], 9, 7);
        assert!(
            text.contains(
                "restore './-my $x.db' --data-dir DIR --initial-cluster-token restored-7 --bump-revision 9 --mark-compacted --name $'a;b\\x1b' "
            ),
            "{text}"
        );
        assert!(
            text.contains("--initial-cluster $'a;b\\x1b=http://a:1'\n") && !text.contains('\x1b'),
            "{text}"
        );
    }
}
