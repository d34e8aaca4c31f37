//! Defragmentation at startup (`--bootstrap-defrag-threshold-megabytes`).

use crate::reports::notices;
use config::Config;
use member::{Fault, restart::Opened};
use notation::si_size;
use startup::Error;
use std::time::Instant;

/// Defragments the database if its free space reaches the threshold. Any error but a refused rename aborts startup.
pub fn at_start(config: &Config, opened: &mut Opened) -> Result<(), Error> {
    let Some(threshold) = config.storage.defragment_from_bytes else { return Ok(()) };
    let size = opened.state.read_tx().size();
    let in_use = opened.state.read_tx().size_in_use();
    if !state::space::defragments_at_start(size, in_use, threshold) {
        log::info!(
            "current-db-size-bytes" = size, "current-db-size":% = si_size(size),
            "current-db-size-in-use-bytes" = in_use, "current-db-size-in-use":% = si_size(in_use),
            "bootstrap-defrag-threshold-bytes" = threshold, "bootstrap-defrag-threshold":% = si_size(threshold);
            "Skipping defragmentation"
        );
        return Ok(());
    }

    data_dir::kept::make_room(&disk::RealDisk, &config.member.layout().snap_dir, in_use);
    notices::defragment_started(config, opened.state.read_tx());
    let started = Instant::now();
    let read_tx = match opened.committer.defragment() {
        Err(error @ bolt::Error::NotReplaced(_)) => {
            log::warn!(
                error:%,
                action = "the member keeps its old database file. Remove the cause in `error`; on an SMB share, \
                          stop the member and run `etcdutl defrag`";
                "failed to defragment"
            );
            return Ok(());
        }
        outcome => outcome.map_err(Fault::from)?,
    };
    let read_tx = read_tx.ok_or_else(|| Error::NoSpaceToDefragment(config.member.layout().backend()))?;
    notices::defragment_finished(&read_tx, started.elapsed());
    opened.state.reopened(read_tx);
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use backend::{Batch, Bucket};
    use data_dir::DataDir;
    use disk::{Disk, sim::SimDisk};
    use member::restart::{Bootstrap, open};
    use std::sync::Arc;
    use units::MemberId;

    #[test]
    fn a_database_with_enough_free_space_is_defragmented() {
        let cases = [("0", false, false), ("1", false, true), ("1", true, false), ("1000", false, false)];
        for (threshold, is_smb, rewritten) in cases {
            let flag = format!("--bootstrap-defrag-threshold-megabytes={threshold}");
            let flags = config::flags::parse(&[flag]).expect("readable").flags;
            let config =
                config::inspect(flags, &[], str::to_owned).and_then(|found| found.config).expect("valid");
            let disk = SimDisk::new();
            if is_smb {
                disk.protect_open_files();
            }
            let disk: Arc<dyn Disk> = Arc::new(disk);
            let layout = config.member.layout();
            let begin = Some(Bootstrap::Join { member_id: MemberId(1), cluster_id: 1 });
            let mut opened = open(
                &DataDir::new(&disk, &layout),
                bolt::Options::default(),
                state::Options::default(),
                begin,
            )
            .expect("a new member");
            let mut full = Batch::default();
            let mut empty = Batch::default();
            full.put(Bucket::Alarm, "k".into(), vec![7; 2 << 20].into());
            empty.delete(Bucket::Alarm, "k".into());
            for batch in [&full, &empty] {
                let read_tx = opened.committer.commit(batch).expect("committed");
                opened.state.reopened(read_tx);
            }
            let before = opened.state.read_tx().size();
            at_start(&config, &mut opened).expect("there is room");
            assert_eq!(opened.state.read_tx().size() < before, rewritten, "{threshold}");
            assert_eq!(opened.committer.reader().size(), opened.state.read_tx().size());
        }
    }
}
