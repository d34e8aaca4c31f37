//! Generates the tables of the `quorate_` metrics in `docs/reference/metrics.md` from their help texts.
//!
//! `QUORATE_REGENERATE=1 cargo test -p telemetry reference` writes the tables.

use manual::Table;

use registry::family::Render;

use super::Metrics;

/// The headings of the page, and the metrics under each.
const SECTIONS: &[(&str, &[&str])] = &[
    (
        "## Metrics of leadership and replication",
        &[
            "quorate_no_leader_info",
            "quorate_unfit_to_lead",
            "quorate_leader_handovers_total",
            "quorate_proposals_repeated_total",
            "quorate_peer_dial_fault",
            "quorate_member_returning_entries",
            "quorate_member_snapshots_in_a_row",
            "quorate_loop_cpu_seconds",
        ],
    ),
    (
        "## Metrics of data integrity",
        &[
            "quorate_hash_comparisons_total",
            "quorate_hash_mismatch_peers",
            "quorate_hash_undecided",
            "quorate_refusing_clients",
            "quorate_member_repairing",
            "quorate_last_repair_timestamp_seconds",
            "quorate_last_failed_read_timestamp_seconds",
            "quorate_db_verified_age_seconds",
            "quorate_db_pages_without_checksum",
            "quorate_rival_clusters",
            "quorate_unknown_callers",
            "quorate_foreign_cluster_calls_total",
        ],
    ),
    (
        "## Metrics of disk space",
        &[
            "quorate_disk_free_bytes",
            "quorate_disk_size_bytes",
            "quorate_db_part_bytes",
            "quorate_db_full_in_seconds",
            "quorate_compaction_refused_age_seconds",
            "quorate_limit_rules",
            "quorate_limit_bytes",
            "quorate_limit_used_bytes",
            "quorate_limit_refusals_total",
            "quorate_limit_refused_age_seconds",
            "quorate_unfinished_moves",
            "quorate_aside_bytes",
        ],
    ),
    (
        "## Metrics of memory",
        &[
            "quorate_memory_limit_bytes",
            "quorate_client_memory_budget_bytes",
            "quorate_client_memory_used_bytes",
            "quorate_client_memory_wait_seconds_total",
            "quorate_client_memory_waiting_seconds",
            "quorate_client_memory_evictions_total",
            "quorate_client_memory_refused_watchers_total",
            "quorate_client_memory_refused_connections_total",
            "quorate_client_memory_refused_streams_total",
            "quorate_client_memory_refused_leases_total",
            "quorate_client_memory_ended_tokens_total",
        ],
    ),
    (
        "## Metrics of certificates and the secret",
        &[
            "quorate_certificate_days_left",
            "quorate_certificate_percent_left",
            "quorate_certificate_file_unusable",
            "quorate_peer_certificate_refused",
            "quorate_secret_signs",
            "quorate_secret_client_connections",
            "quorate_secret_uncertified_connections",
            "quorate_secret_file_unusable",
            "quorate_root_password_ignored",
        ],
    ),
    (
        "## Metrics of `auto` and of the logs",
        &[
            "quorate_auto_waiting",
            "quorate_auto_newcomers_waiting",
            "quorate_auto_steps_total",
            "quorate_log_lines_dropped_total",
            "quorate_audit_lines_dropped_total",
        ],
    ),
];

/// A metric, words of its help text, and the target to which the manual links them.
const LINKS: &[(&str, &str, &str)] = &[
    ("quorate_member_returning_entries", "returning member", "../members.md#a-member-returns"),
    ("quorate_member_snapshots_in_a_row", "does not catch up", "../members.md#if-snapshots-repeat"),
    ("quorate_refusing_clients", "refuses reads and writes", "../split-brain.md#if-a-member-refuses-clients"),
    ("quorate_limit_rules", "limits of prefixes", "../share.md#limit-each-tenant"),
    ("quorate_unfinished_moves", "moves of prefixes", "../grow.md#if-a-move-is-interrupted"),
    ("quorate_aside_bytes", "`aside`", "../data-directory.md#the-directory-aside"),
    ("quorate_client_memory_budget_bytes", "memory budget for clients", "../tuning.md#memory"),
    ("quorate_client_memory_used_bytes", "purpose", "../tuning.md#what-the-budget-counts"),
    (
        "quorate_certificate_days_left",
        "a client's certificate",
        "../tls.md#find-expiring-client-certificates",
    ),
    ("quorate_secret_signs", "secret", "../secret.md"),
    (
        "quorate_auto_waiting",
        "what the host is waiting for",
        "../monitoring.md#monitor-a-host-that-waits-to-join",
    ),
];

fn row(family: &dyn Render) -> [String; 2] {
    let name = family.name();
    let mut meaning = family.help().to_owned();
    for (_, words, target) in LINKS.iter().filter(|(metric, ..)| *metric == name) {
        assert!(meaning.contains(words), "the help of {name} lacks {words:?}");
        meaning = meaning.replacen(words, &format!("[{words}]({target})"), 1);
    }

    let labels = family.labels().join(", ");
    [if labels.is_empty() { format!("`{name}`") } else { format!("`{name}{{{labels}}}`") }, meaning]
}

#[test]
fn the_manual_explains_each_of_our_metrics() {
    let metrics = Metrics::empty(true);
    let mut left = metrics.families();
    left.retain(|family| family.name().starts_with("quorate_"));

    let mut take = |name: &&str| {
        let at = left.iter().position(|family| family.name() == *name);
        row(left.remove(at.unwrap_or_else(|| panic!("{name} is no metric, or is listed twice"))))
    };
    let tables: Vec<Table> = SECTIONS
        .iter()
        .map(|(heading, names)| Table::new(heading, ["metric", "meaning"], names.iter().map(&mut take)))
        .collect();

    let unlisted: Vec<&str> = left.iter().map(|family| family.name()).collect();
    assert!(unlisted.is_empty(), "add {unlisted:?} to SECTIONS");
    manual::check("reference/metrics.md", &tables);
}
