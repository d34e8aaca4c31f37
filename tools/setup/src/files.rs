//! The content of the files.

use crate::{
    Backup, Cluster,
    output::{File, Readers, archive},
};
use backup::Provision;
use cobra::exit::{self, Failure, bad_args};
use config::bracketed;
use local::{AGENT_FILE, MEMBER_FILE, assignment};

pub const HOST_ARCHIVE: &str = "host.tar";
pub const KEY: &str = "off-host/backup.key";
pub const VERIFIER_ARCHIVE: &str = "off-host/verifier.tar";
pub const PROMETHEUS: &str = "prometheus";

const FOLDER: &str = "/etc/etcd";
const SECRET: &str = "/etc/etcd/secret";
const PASSWORD: &str = "/etc/etcd/password";
/// The unit that verifies the backup reads `backup.key` in this folder.
const BACKUP_FOLDER: &str = "/etc/quorate-backup";

const ALERTS: &str = include_str!("../../../packaging/helm/alerts/alerts.yaml");
const BACKUP_ALERTS: &str = include_str!("../../../packaging/helm/alerts/backup-alerts.yaml");
/// The address of the manual's site, which a release supplies when it is built.
const MANUAL_URL: Option<&str> = option_env!("MANUAL_URL");

/// Returns the files of the output directory.
pub fn of(cluster: &Cluster) -> Result<Vec<File>, Failure> {
    let secret = tls::secret::generate().map_err(exit::with(exit::ERROR))?;
    let mut on_hosts = vec![
        File::new(MEMBER_FILE, Readers::All, member_settings(&cluster.hosts, &random::<8>()?)),
        File::new(SECRET, Readers::Units, secret + "\n"),
        File::new(PASSWORD, Readers::Units, random::<16>()? + "\n"),
    ];
    let mut folders = vec![FOLDER];
    let mut files = prometheus(cluster);

    if let Some(backup) = &cluster.backup {
        let mut of_agent = agent_files(backup)?;
        folders.extend((of_agent.len() > 1).then_some(BACKUP_FOLDER));
        on_hosts.extend(of_agent.clone());

        let key = backup.provision.private_key.as_str();
        of_agent.push(File::new(&format!("{BACKUP_FOLDER}/backup.key"), Readers::Units, key));
        files.push(File::new(KEY, Readers::Owner, key));
        files.push(File::new(VERIFIER_ARCHIVE, Readers::Owner, archive(&[BACKUP_FOLDER], &of_agent)));
    }

    files.push(File::new(HOST_ARCHIVE, Readers::Owner, archive(&folders, &on_hosts)));
    Ok(files)
}

fn random<const BYTES: usize>() -> Result<String, Failure> {
    let mut bytes = [0; BYTES];
    aws_lc_rs::rand::fill(&mut bytes)
        .map_err(|_| Failure::new(exit::ERROR, "the system has no random numbers"))?;
    Ok(hex::encode(bytes))
}

fn member_settings(hosts: &[String], token: &str) -> String {
    let entries =
        (1..).zip(hosts).map(|(number, host)| format!("m{number}=https://{}:2380", bracketed(host)));
    format!(
        "\
# The settings of the etcd member. This file is the same on every host.

# Each host finds its name and its address in this list.
ETCD_NAME=
ETCD_INITIAL_CLUSTER={list}
ETCD_QUORATE_ADVERTISE_LISTED=true
ETCD_INITIAL_CLUSTER_TOKEN={token}
# An empty host joins the cluster by itself. Only `quorate cluster bootstrap` creates a new one.
ETCD_INITIAL_CLUSTER_STATE=auto
ETCD_QUORATE_FOUNDING=false

ETCD_LISTEN_CLIENT_URLS=https://0.0.0.0:2379
ETCD_LISTEN_PEER_URLS=https://0.0.0.0:2380
# For Prometheus and health checks. This port has no TLS.
ETCD_LISTEN_METRICS_URLS=http://0.0.0.0:2381

# Mutual TLS, and authentication with the user root.
ETCD_QUORATE_SECRET_FILE={SECRET}
ETCD_QUORATE_ROOT_PASSWORD_FILE={PASSWORD}

# Keep an hour of history, or five minutes while the database is nearly full.
ETCD_AUTO_COMPACTION_RETENTION=1h
ETCD_QUORATE_RECLAIM=5m
# 8 GiB, for a database of up to 4 GiB.
ETCD_QUOTA_BACKEND_BYTES=8589934592
",
        list = Vec::from_iter(entries).join(",")
    )
}

/// Returns the agent's settings, and a copy of each file that they name.
fn agent_files(Backup { url, may_ask_instance, provision }: &Backup) -> Result<Vec<File>, Failure> {
    let instance = if *may_ask_instance { " --instance-credentials" } else { "" };
    let mut text = "# The settings of the backup agent. This file is the same on every host.\n".to_owned();
    text += &assignment("BACKUP_URL", url);
    text += &assignment(
        "BACKUP_ARGS",
        &format!("--recipient {} --listen-metrics :2382{instance}", provision.public_key),
    );
    if *may_ask_instance {
        text += &assignment("VERIFY_ARGS", instance.trim());
    }

    let mut files = Vec::new();
    for (name, value) in &provision.variables {
        if Provision::names_file(name) {
            let content = std::fs::read(value)
                .map_err(|error| bad_args(format!("{name}: {}", notation::os_error(&error))))?;
            let path = format!("{BACKUP_FOLDER}/{}", name.to_lowercase());
            text += &assignment(name, &path);
            files.push(File::new(&path, Readers::Units, content));
        } else {
            text += &assignment(name, value);
        }
    }
    files.push(File::new(AGENT_FILE, Readers::Owner, text));
    Ok(files)
}

fn prometheus(cluster: &Cluster) -> Vec<File> {
    let jobs =
        [("etcd", 2381, "alerts.yaml", ALERTS), ("etcd-backup", 2382, "backup-alerts.yaml", BACKUP_ALERTS)];
    let jobs = &jobs[..if cluster.backup.is_some() { 2 } else { 1 }];
    let file = |name: &str, text: String| File::new(&format!("{PROMETHEUS}/{name}"), Readers::All, text);

    let mut text = format!(
        "# Add these entries to Prometheus' configuration, and put the rule files beside it. The rules expect these job names.\n\
         rule_files: [{}]\nscrape_configs:\n",
        Vec::from_iter(jobs.iter().map(|(_, _, name, _)| *name)).join(", ")
    );
    for (job, port, ..) in jobs {
        let targets =
            Vec::from_iter(cluster.hosts.iter().map(|host| format!("\"{}:{port}\"", bracketed(host))));
        text +=
            &format!("  - job_name: {job}\n    static_configs:\n      - targets: [{}]\n", targets.join(", "));
    }

    let rules =
        jobs.iter().map(|(_, _, name, rules)| file(name, with_links(rules, MANUAL_URL.unwrap_or_default())));
    rules.chain([file("prometheus.yaml", text)]).collect()
}

/// Without a site, an alert names its page in `docs`, as a message does.
fn with_links(rules: &str, site: &str) -> String {
    match site.trim_end_matches('/') {
        "" => rules.to_owned(),
        site => {
            rules.replace("runbook_url: docs/", &format!("runbook_url: {site}/")).replace(".md#", ".html#")
        }
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn alerts_link_to_the_site() {
        let rules = super::with_links(super::ALERTS, "https://example.com/manual/");
        assert!(rules.contains("runbook_url: https://example.com/manual/recovery.html#members-are-down\n"));
        assert!(!rules.contains("runbook_url: docs/"));
    }
}
