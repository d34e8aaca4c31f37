//! `backup restore`. The snapshot gets its name only when it is whole and durable.

use std::path::Path;

use cobra::{
    exit::{self, Failure, Outcome, write_out},
    flag::Flags,
};
use follow::Interrupt;
use jiff::Timestamp;
use notation::os_error;
use terminal::argument;

use super::{exits::DAMAGED, options::StoreOptions};
use crate::{
    candidate::age,
    error::Error,
    moment::show,
    replay::Replayed,
    source::{REVISION_MARGIN, Rebuilt, ReplayOptions},
};

pub struct Options<'a> {
    store: StoreOptions<'a>,
    replay: ReplayOptions,
    output: &'a str,
}

impl Options<'_> {
    pub fn parse(flags: &Flags) -> Options<'_> {
        Options {
            store: StoreOptions::parse(flags),
            replay: ReplayOptions::parse(flags),
            output: flags.string("output"),
        }
    }
}

pub fn run(options: &Options<'_>, interrupt: &Interrupt) -> Outcome {
    let output = options.output;
    let path = Path::new(output);
    if path.file_name().is_none() || output.ends_with('/') || path.symlink_metadata().is_ok() {
        return Err(Failure::new(
            exit::BAD_ARGS,
            format!("--output {output:?} must name a file that does not exist"),
        ));
    }
    let dir = path.parent().filter(|dir| !dir.is_empty()).unwrap_or(Path::new("."));
    let failed = |error| Failure::new(exit::ERROR, format!("cannot write {output:?}: {}", os_error(&error)));

    let wanted = options.replay.wanted(dir, interrupt)?;
    let source = options.store.open()?;
    let Rebuilt { replayed, label, revision_max, hides_history } = match source.rebuild(wanted) {
        Err(error) if error.is_damage() => {
            let (part, _) = source.rebuild_intact_part(wanted)?;
            return Err(Failure::new(DAMAGED, explain_damage(&error, part.as_ref())));
        }
        rebuilt => rebuilt?,
    };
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
        report += "WARNING: the backup location also has older data from another timeline, which this \
                   snapshot may lack. This happens, for example, if the hosts once started empty. To list \
                   the timelines, run a restore without a time, revision or chain.\n";
    }

    let voters: Vec<_> = state
        .members()
        .voters()
        .filter_map(|member| Some((member.name_or_id(), member.peer_urls.first()?.clone())))
        .collect();
    let bump = (revision_max - replica.revision()).saturating_add(REVISION_MARGIN);

    let snapshot = replica.into_labeled_snapshot(label).map_err(Error::from)?;
    interrupt.check().map_err(Error::from)?;
    snapshot.publish(path).map_err(failed)?;
    write_out((report + &next_steps(output, &voters, bump, Timestamp::now().as_second())).as_bytes())
}

/// Adds the way to the `part` that works to the error of a damaged backup.
pub fn explain_damage(error: &Error, part: Option<&Rebuilt>) -> String {
    let works = part.map_or(
        "No earlier part of the backup passes the checks.".to_owned(),
        |Rebuilt { replayed, .. }| {
            let revision = replayed.replica.revision();
            format!(
                "The latest moment that can be restored is {}. To restore it, use --to-revision {revision}.",
                show(replayed.time)
            )
        },
    );
    format!("{}. {works}", error.to_string().trim_end_matches('.'))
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

    let mut text = format!(
        "\nTo create a cluster from this snapshot, stop all members, and run this on one host. It prints the next steps.\n\n  \
         quorate restore --data-dir DIR --from {0} --use {0}\n\n\
         To use etcd's own procedure instead, stop all members and move their data directories (DIR) away.\n\
         If they have a --wal-dir, move that away too, and add the flag to the command.\n\n\
         With a static list of members, copy the file to each host, and run that host's command there:\n\n",
        argument(&file)
    );
    for (name, url) in voters {
        let name = argument(name);
        let url = argument(url);
        let cluster = argument(cluster.join(","));
        text += &format!(
            "  {restore} --name {name} --initial-advertise-peer-urls {url} --initial-cluster {cluster}\n"
        );
    }

    text + &format!(
        "\nWith --initial-cluster-state=auto, run this on one host only:\n\n  {restore}\n\n\
         These flags raise the revision above the highest one in the backup, so that clients read their keys again:\n\n  {raise}\n\n\
         Make the member's user the owner of DIR, and start all members as usual. Restart kube-apiserver, if there is one.\n"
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
