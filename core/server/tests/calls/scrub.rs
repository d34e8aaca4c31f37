//! The background pass over the database of a single member.

use backend::{Bucket, HashScope, ReadTx};
use data_dir::{DataDir, Layout, Part};
use disk::{Disk, OpenMode, sim::SimDisk};
use member::{
    Cause, Fault,
    restart::{
        self,
        restored::{self, Log},
    },
};
use messages::log::EntryId;
use server::{Config, Driver, Output, Server, inline::InlineDriver};
use std::sync::Arc;
use units::{MemberId, Time};
use upkeep::ScrubConfig;

const FROM_GO: &[u8] = include_bytes!("../../../state/golden/etcd-3.7.1.db");
const HEARTBEAT_MS: u64 = 100;
const INTERVAL_MS: u64 = 60_000;
const SCRUB: Option<ScrubConfig> = Some(ScrubConfig { interval_ms: INTERVAL_MS, slice_bytes: 1 });

struct Process {
    disk: SimDisk,
    server: Server,
    driver: InlineDriver,
}

fn layout() -> Layout {
    Layout { wal_dir: "d/member/wal".into(), snap_dir: "d/member/snap".into(), segment_bytes: 16 << 10 }
}

impl Process {
    fn start(scrub: Option<ScrubConfig>, quota_bytes: Option<u64>) -> Process {
        Process::start_with(scrub, |settings| settings.quota_bytes = quota_bytes)
    }

    /// Starts a member that was restored from a database of Go's.
    fn start_with(scrub: Option<ScrubConfig>, adjust: impl FnOnce(&mut member::Settings)) -> Process {
        let device = SimDisk::new();
        let disk: Arc<dyn Disk> = Arc::new(device.clone());
        let layout = layout();
        disk.create_dir_all(&layout.snap_dir).unwrap();
        disk.open(&layout.backend(), OpenMode::Create).unwrap().write_at(FROM_GO, 0).unwrap();
        let peer_urls = vec!["http://a.example:2380".into()];
        let members = [state::member::Member { id: MemberId(1), peer_urls, ..Default::default() }];
        let first = EntryId::FIRST;
        let segment_bytes = layout.segment_bytes;
        restored::write_database(&disk, &layout.backend(), &members, first, 0).unwrap();
        let log = Log { dir: &layout.wal_dir, snap_dir: &layout.snap_dir, segment_bytes, first };
        log.write(&disk, &members, MemberId(1)).unwrap();
        let (bolt, options) = Default::default();
        let opened = restart::open(&DataDir::new(&disk, &layout), bolt, options, None).unwrap();
        let mut config = Config::for_tests(opened.member_id, opened.cluster_id);
        config.upkeep.scrub = scrub;
        adjust(&mut config.member);
        let server = Server::new(config, opened.log, opened.state, Time(1)).unwrap();
        Process { disk: device, server, driver: InlineDriver::new(opened.committer, Time(1)) }
    }

    fn run(&mut self, ms: u64) -> Result<(), Fault> {
        for _ in 0..ms / HEARTBEAT_MS {
            self.driver.now += HEARTBEAT_MS;
            for _ in 0..4 {
                self.server.turn(&mut self.driver)?;
                self.driver.run_jobs()?;
            }
        }
        Ok(())
    }

    fn read_tx(&self) -> ReadTx {
        self.server.member().state().read_tx().clone()
    }

    /// Flips a bit in every copy of the last row of the `key` bucket. The member and the kernel keep the right page in their caches.
    fn damage(&self) {
        let mut rows = self.read_tx().cursor(Bucket::Key.name()).unwrap();
        rows.seek_last().unwrap();
        let (key, value) = rows.next().unwrap().unwrap();
        let row = [key, value].concat();
        let file = self.disk.open(&layout().backend(), OpenMode::ReadWrite).unwrap();
        let mut bytes = vec![0; self.read_tx().size() as usize];
        file.read_at(&mut bytes, 0).unwrap();
        for (at, _) in bytes.windows(row.len()).enumerate().filter(|(_, window)| *window == row) {
            self.disk
                .rot(&layout().backend(), (at + row.len() - 1) as u64, &[row[row.len() - 1] ^ 1])
                .unwrap();
        }
    }
}

#[test]
fn pages_of_go_get_a_checksum_soon_and_nothing_else_changes() {
    let [with, without] = [SCRUB, None].map(|scrub| {
        let mut process = Process::start(scrub, None);
        process.run(INTERVAL_MS / 10).unwrap();
        process.read_tx()
    });
    assert_eq!(with.unchecked_pages(), 0);
    assert!(without.unchecked_pages() > 0);
    // This hash includes the consistent index.
    let hash = |read_tx| backend::hash(read_tx, HashScope::Everything).unwrap();
    assert_eq!(hash(&with), hash(&without));
    assert_eq!(with.check().unwrap(), [""; 0]);
}

#[test]
fn no_page_is_rewritten_if_defragmenting_is_switched_off() {
    let mut process = Process::start_with(SCRUB, |settings| {
        settings.quota_bytes = None;
        settings.free_bytes_min = None;
    });
    process.run(2 * INTERVAL_MS).unwrap();
    assert!(process.read_tx().unchecked_pages() > 0);
    assert!(process.server.upkeep().scrub_age_ms() <= INTERVAL_MS, "the pass still runs");
}

#[test]
fn no_page_is_rewritten_near_the_quota() {
    let quota_bytes = Process::start(None, None).read_tx().size_in_use() * 2;
    let [with, without] = [SCRUB, None].map(|scrub| {
        let mut process = Process::start(scrub, Some(quota_bytes));
        process.run(2 * INTERVAL_MS).unwrap();
        assert_eq!(process.server.upkeep().scrub_age_ms() <= INTERVAL_MS, scrub.is_some());
        (process.read_tx().unchecked_pages(), process.read_tx().size())
    });
    assert_eq!(with, without, "{with:?}, {without:?}");
    assert!(with.0 > 0, "{with:?}, {without:?}");
}

#[test]
fn damage_is_found_by_the_next_whole_pass_whenever_it_happens() {
    for sixths in 1..14 {
        let mut process = Process::start(SCRUB, None);
        process.run(sixths * INTERVAL_MS / 6).unwrap();
        process.damage();
        let fault = process.run(INTERVAL_MS * 3 / 2).unwrap_err();
        assert_eq!(fault.cause(), Cause::Damage(Part::Database), "{fault}");
    }
}

#[test]
fn a_pass_is_spread_over_half_of_the_interval() {
    let mut process = Process::start(SCRUB, None);
    process.run(INTERVAL_MS / 2 + INTERVAL_MS / 20).unwrap();
    assert!(process.server.upkeep().scrub_age_ms() > INTERVAL_MS / 2, "the pass has not ended");
    process.run(INTERVAL_MS / 2).unwrap();
    assert!(process.server.upkeep().scrub_age_ms() < INTERVAL_MS / 2);
}

#[test]
fn a_pass_goes_on_in_a_defragmented_file() {
    let mut process = Process::start(SCRUB, None);
    process.run(INTERVAL_MS / 2 + INTERVAL_MS / 20).unwrap();
    process.driver.execute(Output::Defragment {
        requested: false,
        bytes_max: u64::MAX,
        read_tx: process.read_tx(),
    });
    process.run(HEARTBEAT_MS).unwrap();
    process.damage();
    assert_eq!(process.run(INTERVAL_MS / 2).unwrap_err().cause(), Cause::Damage(Part::Database));
}
