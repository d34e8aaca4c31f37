//! The figures of one reading, from the status or else from the metrics.

use proto::etcdserverpb as pb;

use super::{Disk, Reading, Release};

/// The quota of a member whose flag is 0.
const QUOTA_BYTES_DEFAULT: i64 = 2 << 30;

impl Reading {
    #[must_use]
    pub fn metric(&self, name: &str) -> Option<f64> {
        self.metrics.as_ref().ok()?.value(name)
    }

    fn label(&self, name: &str, label: &str) -> Option<&str> {
        Some(self.metrics.as_ref().ok()?.raised(name).next()?.label(label))
    }

    /// Reads a figure from the status, or else from a metric, which needs no login.
    fn figure(&self, field: fn(&pb::StatusResponse) -> i64, metric: &str) -> Option<i64> {
        self.status.as_ref().ok().map(field).or(self.metric(metric).map(|value| value as i64))
    }

    pub(crate) fn header(&self) -> Option<&pb::ResponseHeader> {
        self.status.as_ref().ok()?.header.as_ref()
    }

    #[must_use]
    pub fn id(&self) -> Option<u64> {
        let from_metrics = || self.metrics.as_ref().ok()?.member_id();
        self.header().map(|header| header.member_id).or_else(from_metrics)
    }

    #[must_use]
    pub fn has_leader(&self) -> bool {
        self.figure(|status| (status.leader != 0).into(), "etcd_server_has_leader") == Some(1)
    }

    #[must_use]
    pub fn is_leader(&self) -> bool {
        let leads = |status: &pb::StatusResponse| {
            status.header.as_ref().is_some_and(|header| header.member_id == status.leader).into()
        };
        self.figure(leads, "etcd_server_is_leader") == Some(1)
    }

    #[must_use]
    pub fn is_learner(&self) -> bool {
        self.figure(|status| status.is_learner.into(), "etcd_server_is_learner") == Some(1)
    }

    #[must_use]
    pub fn committed(&self) -> Option<i64> {
        self.figure(|status| status.raft_index as i64, "etcd_server_proposals_committed_total")
    }

    #[must_use]
    pub fn applied(&self) -> Option<i64> {
        self.figure(|status| status.raft_applied_index as i64, "etcd_server_proposals_applied_total")
    }

    #[must_use]
    pub fn revision(&self) -> Option<i64> {
        let revision =
            |status: &pb::StatusResponse| status.header.as_ref().map_or(0, |header| header.revision);
        self.figure(revision, "etcd_debugging_mvcc_current_revision")
    }

    #[must_use]
    pub fn file_bytes(&self) -> Option<i64> {
        self.figure(|status| status.db_size, "etcd_mvcc_db_total_size_in_bytes")
    }

    #[must_use]
    pub fn used_bytes(&self) -> Option<i64> {
        self.figure(|status| status.db_size_in_use, "etcd_mvcc_db_total_size_in_use_in_bytes")
    }

    /// Only Quorate reports its disks.
    #[must_use]
    pub fn fullest_disk(&self) -> Option<Disk<'_>> {
        let metrics = self.metrics.as_ref().ok()?;
        let disks = metrics.raised("quorate_disk_size_bytes").filter_map(|total| {
            let name = total.label("disk");
            let free_bytes =
                metrics.samples("quorate_disk_free_bytes").find(|free| free.label("disk") == name)?.value;
            Some(Disk { name, free_bytes, free_share: free_bytes / total.value })
        });
        disks.min_by(|a, b| a.free_share.total_cmp(&b.free_share))
    }

    /// Negative if the member has no quota. Before 3.6, only the metrics have it.
    #[must_use]
    pub fn quota_bytes(&self) -> Option<i64> {
        let reported =
            self.status.as_ref().ok().map(|status| status.db_size_quota).filter(|bytes| *bytes != 0);
        let bytes = reported.or(self.metric("etcd_server_quota_backend_bytes").map(|bytes| bytes as i64))?;
        Some(if bytes == 0 { QUOTA_BYTES_DEFAULT } else { bytes })
    }

    #[must_use]
    pub fn version(&self) -> Option<&str> {
        let reported = self.status.as_ref().ok().map(|status| status.version.as_str());
        reported.or(self.label("etcd_server_version", "server_version"))
    }

    #[must_use]
    pub fn cluster_release(&self) -> Option<Release> {
        Release::parse(self.label("etcd_cluster_version", "cluster_version")?)
    }

    /// Quorate's own version, which every build reports in place of Go's, as `none (Quorate VERSION, Rust)`.
    #[must_use]
    pub fn quorate_version(&self) -> Option<&str> {
        let (_, rest) = self.label("etcd_server_go_version", "server_go_version")?.split_once("(Quorate ")?;
        rest.split(',').next()
    }

    #[must_use]
    pub fn is_quorate(&self) -> Option<bool> {
        Some(self.label("etcd_server_go_version", "server_go_version")?.contains("Quorate"))
    }

    /// Returns the members for which the alarm `kind`, such as `NOSPACE`, is raised.
    #[must_use]
    pub fn alarms(&self, kind: &str) -> Vec<u64> {
        let Ok(status) = &self.status else {
            let raised =
                self.metrics.iter().flat_map(|metrics| metrics.raised("etcd_debugging_server_alarms"));
            return raised
                .filter(|one| one.label("alarm_type") == kind)
                .filter_map(|one| one.id("server_id"))
                .collect();
        };

        let id = |text: &String| {
            text.split_whitespace().find_map(|word| word.strip_prefix("memberID:")?.parse().ok()).unwrap_or(0)
        };
        status.errors.iter().filter(|text| text.contains(&format!("alarm:{kind}"))).map(id).collect()
    }
}
