//! Log lines that etcd does not have: each says what is wrong, what to do (`action`) and which page to read (`see`).

use config::Config;
use jiff::Timestamp;
use server::{LeaderNotice, NoLeader, SilentVoter};
use telemetry::metrics::Metrics;
use tls::{ExpiryMonitor, Warning};

/// Logs why there is no leader, and publishes the reason as a metric label, which `etcdctl` reads for its hints. Clears
/// the metric when there is a leader again.
pub fn leader(notice: &LeaderNotice, metrics: &Metrics) {
    metrics.no_leader.clear();
    let LeaderNotice::Missing(report) = notice else { return };

    let action = if report.answering() < report.needed() {
        "start the silent members or repair the network; if they are lost for good, recover from this member or a backup"
    } else {
        "if this lasts, check the members' disks, and that each reaches the others' peer URLs"
    };

    let reason = no_leader_reason(report);
    metrics.no_leader.with([&reason]).set(1);
    log::warn!(action, see = "docs/recovery.md#members-are-down"; "no leader: {reason}");
}

fn no_leader_reason(report: &NoLeader) -> String {
    let voters = report.voters;
    if voters == 0 {
        return "this member has not yet heard from the cluster that it joins".to_owned();
    }

    let since = |voter: &SilentVoter| {
        let time = voter.since_unix_ms.and_then(|ms| Timestamp::from_millisecond(ms as i64).ok());
        time.map_or("this member started".to_owned(), |time| time.strftime("%F %T UTC").to_string())
    };
    let groups = report.silent.chunk_by(|a, b| since(a) == since(b)).map(|group| {
        let names: Vec<&str> = group.iter().map(|voter| voter.name.as_str()).collect();
        format!("{} silent since {}", names.join(" and "), since(&group[0]))
    });
    let groups = groups.collect::<Vec<_>>().join(", ");
    let silent = if groups.is_empty() { groups } else { format!(" ({groups})") };

    let answering = report.answering();
    let needed = report.needed();
    let answer = if answering == 1 { "answers" } else { "answer" };
    let are = if needed == 1 { "is" } else { "are" };
    format!("{answering} of {voters} voters {answer}{silent}, {needed} {are} needed")
}

/// Logs the warnings that are due. Blocks while it reads the certificate files.
pub fn certificates(monitor: &mut ExpiryMonitor, unix_seconds: i64) {
    const RENEW: &str = "write a renewed certificate over the file, which needs no restart; \
                         with automatic TLS, delete the file and its key and restart";
    const REPLACE: &str = "write a current list, in PEM or DER, over the file";

    for (file, warning) in monitor.check(unix_seconds) {
        let file = file.display();
        match warning {
            Warning::Expiring { within_days, common_name, not_after } => log::warn!(
                file:%, "common-name" = common_name, "not-after" = not_after, action = RENEW,
                see = "docs/tls.md#renewal";
                "certificate expires within {within_days} {}", if within_days == 1 { "day" } else { "days" }
            ),
            Warning::Expired { common_name, not_after } => log::error!(
                file:%, "common-name" = common_name, "not-after" = not_after, action = RENEW,
                see = "docs/tls.md#renewal";
                "certificate has expired"
            ),
            Warning::ListOutOfDate { next_update } => log::warn!(
                file:%, "next-update" = next_update, action = REPLACE, see = "docs/tls.md#file-formats";
                "certificate revocation list is out of date; it still applies"
            ),
            Warning::ListUnusable { error } => log::error!(
                file:%, error, action = REPLACE, see = "docs/tls.md#file-formats";
                "certificate revocation list cannot be used; every certificate is refused"
            ),
        }
    }
}

pub fn removed(config: &Config) {
    let action = format!(
        "to join again: move {} (and any --wal-dir) aside, run `etcdctl member add`, start with the settings that it prints",
        config.member.data_dir.display()
    );
    log::warn!(action, see = "docs/static.md#add-a-member"; "this member was removed; restarting it does not help");
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn voters_that_fell_silent_in_the_same_second_are_named_together() {
        let reason = |voters, silent: &[(&str, Option<u64>)]| {
            let silent =
                silent.iter().map(|&(name, since_unix_ms)| SilentVoter { name: name.into(), since_unix_ms });
            no_leader_reason(&NoLeader { voters, silent: silent.collect() })
        };
        assert_eq!(
            reason(5, &[("b", Some(1000)), ("c", Some(1900)), ("d", None)]),
            "2 of 5 voters answer (b and c silent since 1970-01-01 00:00:01 UTC, d silent since this member started), \
             3 are needed"
        );
        assert_eq!(reason(3, &[]), "3 of 3 voters answer, 2 are needed");
    }
}
