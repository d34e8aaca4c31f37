//! `quorate setup`: writes the files of a new production cluster, and prints the commands that install them.
//!
//! It opens no connection, and writes only into an empty directory.

mod files;
mod output;
mod steps;

use backup::{Provision, flags::INSTANCE};
use cobra::{
    exit::{Failure, Outcome, bad_args, write_line},
    flag::{Flag, Flags, Kind},
    parse::Arg,
    resolve::Invocation,
    spec::{Command, Positional},
};
use std::{net::IpAddr, path::Path};

pub static COMMAND: Command<()> = Command {
    usage: "setup --hosts A,B,C --output DIR [--backup URL]",
    short: "Writes the files of a new production cluster",
    long: "Writes one archive for all hosts, with a secret, a password for root, and the settings of a cluster with TLS, authentication,\n\
           compaction and metrics. It then prints the remaining commands. It logs in to no host, and overwrites nothing.\n\n\
           For a backup in a bucket, the exported variables of that cloud, such as AWS_ACCESS_KEY_ID, are copied into the archive.\n",
    example: "  quorate setup --hosts 10.0.0.1,10.0.0.2,10.0.0.3 --backup s3://backups/etcd --output production",
    flags: &[
        Flag::new("hosts", Kind::Strings, "", "the hosts' IP addresses or DNS names (required)").required(),
        Flag::string("output", "", "the directory to create (required)").required(),
        Flag::string(
            "backup",
            "",
            "also set up an encrypted backup: in s3://BUCKET/PREFIX, or in a directory that all hosts mount",
        ),
        Flag {
            usage: "with --backup: each host gets its credentials from the cloud's metadata service",
            ..INSTANCE
        },
    ],
    action: Some(()),
    positional: Positional::Exactly(0),
    ..Command::NONE
};

struct Cluster {
    /// IP addresses or DNS names.
    hosts: Vec<String>,
    backup: Option<Backup>,
}

struct Backup {
    url: String,
    may_ask_instance: bool,
    provision: Provision,
}

/// # Errors
/// A flag is invalid, or the directory exists or cannot be written.
pub fn run(run: Invocation<()>, _argv: &[Arg]) -> Outcome {
    let flags = &run.flags;
    let cluster = Cluster { hosts: hosts(flags.strings("hosts")).map_err(bad_args)?, backup: backup(flags)? };
    let directory = Path::new(flags.string("output"));
    output::write(directory, &files::of(&cluster)?)?;
    write_line(&steps::text(&cluster, directory))
}

fn hosts(given: &[String]) -> Result<Vec<String>, String> {
    let mut hosts: Vec<String> = Vec::new();
    for text in
        given.iter().map(|text| text.trim().trim_prefix('[').trim_suffix(']')).filter(|text| !text.is_empty())
    {
        tls::secret::check_host(text).map_err(|error| format!("--hosts: {error}"))?;
        let address = text.parse().ok().as_ref().map(IpAddr::to_canonical);
        let host =
            address.map_or_else(|| text.trim_suffix('.').to_lowercase(), |address| address.to_string());
        if host.contains('*')
            || address.is_some_and(|address| address.is_unspecified() || address.is_multicast())
        {
            return Err(format!("--hosts: {host} is not the address of one host"));
        } else if hosts.contains(&host) {
            return Err(format!("--hosts lists {host} twice"));
        }
        hosts.push(host);
    }

    if hosts.len().is_multiple_of(2) {
        return Err(format!(
            "--hosts lists {}; give an odd number, usually three or five, since one more host tolerates no further failure",
            terminal::counted(hosts.len() as u64, "host")
        ));
    }
    match hosts.iter().find(|host| hosts.len() > 1 && notation::is_loopback(host)) {
        Some(host) => Err(format!(
            "--hosts: the other hosts cannot reach {host}; for a cluster on one machine, run `quorate demo`"
        )),
        None => Ok(hosts),
    }
}

fn backup(flags: &Flags) -> Result<Option<Backup>, Failure> {
    let (url, may_ask_instance) = (flags.string("backup"), flags.bool(INSTANCE.name));
    match flags.changed("backup") {
        true => Ok(Some(Backup {
            url: url.into(),
            may_ask_instance,
            provision: Provision::new(url, may_ask_instance)?,
        })),
        false if may_ask_instance => Err(bad_args("--instance-credentials needs --backup")),
        false => Ok(None),
    }
}

#[cfg(test)]
mod tests {
    fn hosts(text: &str) -> Result<String, String> {
        super::hosts(&Vec::from_iter(text.split(',').map(String::from))).map(|hosts| hosts.join(" "))
    }

    #[test]
    fn hosts_are_normalized_or_refused() {
        assert_eq!(hosts("10.0.0.1, A.Example.,[FD00:0::1],").unwrap(), "10.0.0.1 a.example fd00::1");
        assert_eq!(hosts("localhost").unwrap(), "localhost");
        for (text, cause) in [
            ("", "0 hosts"),
            ("a,b", "odd number"),
            ("a,b,A", "twice"),
            ("a,b,https://c", "scheme"),
            ("a,b,c:2380", "port"),
            ("a,b,c;reboot", "neither"),
            ("a,b,-oProxyCommand", "neither"),
            ("a,b,*.c", "one host"),
            ("a,b,0.0.0.0", "one host"),
            ("a,b,127.0.0.1", "cannot reach"),
        ] {
            assert!(hosts(text).unwrap_err().contains(cause), "{text}");
        }
    }
}
