//! `backup restore`. The snapshot gets its name only when it is whole and durable.

use std::path::Path;

use cobra::{
    exit::{self, Failure, Outcome, write_out},
    flag::Flags,
};
use follow::{Interrupt, Scratch};
use jiff::Timestamp;
use notation::os_error;
use terminal::argument;

use crate::{
    error::Error,
    flags::{CHAIN, FROM},
    moment::show,
    replay::Replayed,
    source::{Source, target},
};

/// Raises the revision above any that a client has seen since the target.
const RAISE: &str = "--bump-revision 1000000000 --mark-compacted";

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
    let scratch = Scratch::new(dir).map_err(Error::from)?;

    let source = Source::open(flags.string(FROM.name), flags)?;
    let Replayed { replica, chain, time, entries, .. } = source.replay(
        target,
        flags.string(CHAIN.name),
        !flags.bool("skip-hash-check"),
        scratch,
        interrupt,
    )?;

    let state = replica.state();
    let mut report = format!(
        "Restored revision {}, as of {}, to {}.\nKeys: {}. Leases: {}. Entries replayed: {entries}, from {chain}.\n",
        replica.revision(),
        show(time),
        argument(output),
        state.mvcc().keys_live(),
        state.leases().len(),
    );
    let voters = state
        .members()
        .voters()
        .filter_map(|member| Some((member.name_or_id(), member.peer_urls.first()?.clone())));
    report += &next_steps(output, &voters.collect::<Vec<_>>(), Timestamp::now().as_second());
    let snapshot = replica.into_snapshot().map_err(Error::from)?;
    interrupt.check().map_err(Error::from)?;
    snapshot.publish(path).map_err(failed)?;
    write_out(report.as_bytes())
}

/// `voters` has the name and a peer URL of each.
fn next_steps(output: &str, voters: &[(String, String)], unique: i64) -> String {
    let file = if output.starts_with('-') { format!("./{output}") } else { output.to_owned() };
    let restore = format!(
        "etcdutl snapshot restore {} --data-dir DIR --initial-cluster-token restored-{unique}",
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
         For Kubernetes, and for any client that watches, add this to the command, and restart kube-apiserver:\n\n  {RAISE}\n\n\
         Give DIR to the user that runs the member, and start all members as usual.\n"
    )
}

#[cfg(test)]
mod tests {
    #[test]
    fn names_stay_text_in_the_printed_commands() {
        let text = super::next_steps("-my $x.db", &[("a;b\x1b".into(), "http://a:1".into())], 7);
        assert!(
            text.contains(
                "restore './-my $x.db' --data-dir DIR --initial-cluster-token restored-7 --name $'a;b\\x1b' "
            ),
            "{text}"
        );
        assert!(
            text.contains("--initial-cluster $'a;b\\x1b=http://a:1'\n") && !text.contains('\x1b'),
            "{text}"
        );
    }
}
