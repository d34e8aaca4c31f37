//! The text that says what was written, and which commands remain.

use crate::{
    Cluster,
    files::{HOST_ARCHIVE, KEY, PROMETHEUS, VERIFIER_ARCHIVE},
};
use config::bracketed;
use std::path::Path;
use terminal::argument;

/// The unit `quorate-backup.service` sees these folders of the root read-only, or has temporary ones in their place.
const SANDBOXED: [&str; 8] = ["boot", "etc", "home", "root", "tmp", "usr", "var/lib/etcd", "var/tmp"];

pub fn text(cluster: &Cluster, directory: &Path) -> String {
    // scp would take a leading hyphen for a flag, and a colon for the end of a host's name.
    let given = directory.to_string_lossy();
    let base = if given.starts_with('-') || given.contains(':') { Path::new(".") } else { Path::new("") };
    let path = |name: &str| argument(base.join(directory).join(name).as_os_str().as_encoded_bytes());

    let mut text = format!(
        "Wrote:\n  {}: the same files for every host. It grants full access, so keep it private.\n",
        path(HOST_ARCHIVE)
    );
    let mut units = "etcd";
    let mut prepare = String::new();
    if let Some(backup) = &cluster.backup {
        if !backup.provision.variables.is_empty() {
            let names = Vec::from_iter(backup.provision.variables.keys().map(terminal::name));
            text += &format!("    It has the variables {}.\n", names.join(", "));
        }
        text += &format!(
            "  {}: the backup's private key. No restore works without it. Store it safely, and not on the hosts.\n  \
             {}: the files for a machine outside the cluster that verifies the backup.\n",
            path(KEY),
            path(VERIFIER_ARCHIVE)
        );
        units = "etcd quorate-backup";
        if let Some(location) = &backup.provision.directory {
            if SANDBOXED.iter().any(|folder| Path::new(location).starts_with(Path::new("/").join(folder))) {
                text += &format!(
                    "    The agent's systemd unit cannot keep files in {}. Under systemd, use a mount such as /mnt/backup.\n",
                    argument(location)
                );
            }
            prepare = format!("       install -d -m 700 -o etcd -g etcd {}\n", argument(location));
        }
    }
    text += &format!(
        "  {}: the scrape jobs and the alerts.\n\nNext:\n  1. Copy the archive to the hosts:\n",
        path(PROMETHEUS)
    );

    for host in &cluster.hosts {
        text += &format!(
            "       scp {} {}\n",
            path(HOST_ARCHIVE),
            argument(format!("root@{}:", bracketed(host)))
        );
    }
    text + &format!(
        "  2. On each host, as root, with the package installed, and without etcd's settings or data:\n{prepare}       \
         tar -xkf {HOST_ARCHIVE} -C / && rm {HOST_ARCHIVE} && systemctl enable --now {units}\n  \
         3. On one host:\n       \
         quorate cluster bootstrap\n       \
         quorate doctor\n\
         docs/production.md explains these steps, and those for the monitoring."
    )
}
