//! Reads the settings that a tool needs to find a member. The other settings need not be complete, or valid.

use crate::{
    Invalid, advertise, auto,
    flags::{self, Flags, environment::Variables, file, table},
    listed, source,
};
use initial_cluster::InitialMembers;
use notation::{Url, quote};

const NEEDED: [&str; 16] = [
    "name",
    "data-dir",
    "wal-dir",
    "initial-cluster",
    "initial-cluster-state",
    "initial-advertise-peer-urls",
    "advertise-client-urls",
    "listen-peer-urls",
    "listen-client-urls",
    "trusted-ca-file",
    "cert-file",
    "key-file",
    "client-cert-file",
    "client-key-file",
    "quorate-secret-file",
    listed::FLAG,
];

/// Each field is empty unless it is set.
#[derive(Clone, Debug, Default)]
pub struct Whereabouts {
    pub name: String,
    pub data_dir: String,
    pub wal_dir: String,
    pub peer_urls: Vec<Url>,
    pub client_urls: Vec<Url>,
    pub listen_peer_urls: Vec<Url>,
    pub listen_client_urls: Vec<Url>,
    /// The peer URLs in `--initial-cluster`.
    pub listed_urls: Vec<Url>,
    pub is_auto: bool,
    /// True with `--quorate-advertise-listed`, which is for hosts that all have the same settings.
    pub is_uniform: bool,
    pub secret_file: String,
    /// The client port's CA file, and the certificate and the key with which the member connects to that port.
    pub certificate_files: [String; 3],
    flags: Flags,
}

/// Reads the [`Whereabouts`] as a member with this command line would.
///
/// # Errors
/// The command line, the configuration file or a needed variable is invalid.
pub fn whereabouts(arguments: &[String], variables: &Variables) -> Result<Whereabouts, Invalid> {
    needed_flags(arguments, variables).map(of_flags)
}

impl Whereabouts {
    /// Adds the name and the advertised URLs of `--quorate-advertise-listed`, which needs the network. Other defaults could be
    /// wrong, because the member may have flags that the caller has not seen.
    ///
    /// # Errors
    /// This machine is not listed once.
    pub fn identified(&self) -> Result<Whereabouts, Invalid> {
        let mut flags = self.flags.clone();
        if self.is_uniform {
            auto::apply_defaults(&mut flags, advertise::detect_routable_host)?;
        }
        Ok(Whereabouts { data_dir: self.data_dir.clone(), ..of_flags(flags) })
    }
}

fn of_flags(flags: Flags) -> Whereabouts {
    let text = |name: &str| if flags.is_given(name) { flags.text(name).to_owned() } else { String::new() };
    let urls = |name: &str| if flags.is_given(name) { flags.urls(name).to_vec() } else { Vec::new() };
    let prefix = if text("client-cert-file").is_empty() { "" } else { "client-" };
    let listed = InitialMembers::parse(&text("initial-cluster"));
    Whereabouts {
        name: text("name"),
        data_dir: text("data-dir"),
        wal_dir: text("wal-dir"),
        peer_urls: urls("initial-advertise-peer-urls"),
        client_urls: urls("advertise-client-urls"),
        listen_peer_urls: urls("listen-peer-urls"),
        listen_client_urls: urls("listen-client-urls"),
        listed_urls: listed.into_iter().flat_map(|it| it.0.into_values().flatten()).collect(),
        is_auto: auto::is_on(&flags),
        is_uniform: flags.bool(listed::FLAG),
        secret_file: text("quorate-secret-file"),
        certificate_files: ["trusted-ca-file", &format!("{prefix}cert-file"), &format!("{prefix}key-file")]
            .map(text),
        flags,
    }
}

fn needed_flags(arguments: &[String], variables: &Variables) -> Result<Flags, Invalid> {
    let given =
        flags::parse(arguments).map_err(|_| Invalid::Flag("the member's flags are invalid".into()))?.flags;
    let path = source::file_path(&given, variables);
    let mut flags = match &path {
        Some(path) => file::parse(&source::read(path).map_err(Invalid::Flag)?)?,
        None => given.clone(),
    };

    // Only Quorate's own flags and variables count beside a file.
    for row in NEEDED.map(table::find).into_iter().filter(|row| path.is_none() || row.is_own()) {
        let name = row.variable();
        match variables.iter().find(|(key, value)| *key == name && !value.is_empty()) {
            _ if flags.is_given(row.name) => {}
            _ if given.is_given(row.name) => flags.take_from(&given, row.name),
            Some((_, value)) => flags.set(row, value).map_err(|reason| {
                Invalid::Flag(format!("invalid value {} for {name}: {reason}", quote(value)))
            })?,
            None => {}
        }
    }
    Ok(flags)
}
