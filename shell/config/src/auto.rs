//! The settings of `--initial-cluster-state=auto`, and the defaults that let every host run the same command.

use super::{
    flags::{Flags, Value, table},
    invalid::refuse,
    *,
};
use std::{fs, io, path::Path};

const SIZE_FILE_BYTES_MAX: u64 = 64;
/// The flags that say where the other hosts are.
const SOURCES: [&str; 5] =
    ["initial-cluster", "discovery-srv", "quorate-peers-dns", "quorate-peers-file", "quorate-peers-command"];
/// The flags that have no effect without `auto`.
const AUTO_ONLY: [&str; 8] = [
    listed::FLAG,
    "quorate-founding",
    "quorate-cluster-size",
    "quorate-cluster-size-file",
    "quorate-replace-after",
    "quorate-peers-dns",
    "quorate-peers-file",
    "quorate-peers-command",
];
/// Each flag of advertised URLs, and the flag from which its default is derived.
const ADVERTISED: [(&str, &str); 2] =
    [("initial-advertise-peer-urls", "listen-peer-urls"), ("advertise-client-urls", "listen-client-urls")];

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Auto {
    /// The number of voters that the cluster should have.
    pub size: usize,
    /// The file from which `size` was read.
    pub size_file: Option<PathBuf>,
    /// How long a member must be unreachable before it is replaced; `None` for never.
    pub replace_after: Option<Duration>,
    /// False if a host without data only joins a running cluster.
    pub may_found: bool,
    pub source: PeerSource,
}

/// Where a host finds the peer URLs of the other hosts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PeerSource {
    List(InitialMembers),
    /// A domain's SRV records. `suffix` is appended to the service name, if not empty.
    Records {
        domain: String,
        suffix: String,
    },
    /// Every address of the URL's host name.
    Name(Url),
    File(PathBuf),
    /// A line for `/bin/sh`.
    Command(String),
}

pub(super) fn is_on(flags: &Flags) -> bool {
    flags.text("initial-cluster-state") == "auto"
}

/// Under `auto`, clears the default initial cluster and derives missing advertised URLs from the listen URLs.
pub(super) fn apply_defaults(
    flags: &mut Flags,
    default_host: impl Fn() -> Result<String, String>,
) -> Result<(), Invalid> {
    if !is_on(flags) {
        return Ok(());
    }

    if !flags.is_given("initial-cluster") {
        flags.clear("initial-cluster");
    }

    let listed_host = listed::adopt(flags, rename)?;
    let default_host = || listed_host.clone().map_or_else(&default_host, Ok);
    for (advertise, listen) in ADVERTISED {
        if flags.is_given(advertise) {
            continue;
        }

        let derive = |url: &Url| match is_wildcard(url) {
            true => default_host().map(|host| url.with_host(&bracketed(&host), url.port())),
            false => Ok(url.clone()),
        };
        let urls: Result<BTreeSet<Url>, String> = flags.urls(listen).iter().map(derive).collect();
        let urls = urls.or_else(|error| {
            refuse(format!("cannot choose an address to advertise ({error}); set --{advertise}"))
        })?;
        flags.put(table::find(advertise), Value::Urls(urls.into_iter().collect()));
    }

    if !flags.is_given("name") || flags.text("name").is_empty() {
        rename(flags, platform::host_name());
    }
    Ok(())
}

fn rename(flags: &mut Flags, name: String) {
    // The default data directory keeps its name, so that a renamed host still finds its data.
    if flags.text("data-dir").is_empty() {
        flags.put(table::find("data-dir"), Value::Text(format!("{}.etcd", flags.text("name"))));
    }
    flags.put(table::find("name"), Value::Text(name));
}

pub fn is_wildcard(url: &Url) -> bool {
    !url.scheme().is_unix() && url.host().parse().is_ok_and(|ip: IpAddr| ip.is_unspecified())
}

/// Formats a host for a URL, in which an IPv6 address needs brackets.
pub fn bracketed(host: &str) -> String {
    if host.contains(':') { format!("[{host}]") } else { host.to_owned() }
}

impl Auto {
    /// Returns `None` if the cluster state is `new` or `existing`.
    pub(super) fn new(flags: &Flags) -> Result<Option<Auto>, Invalid> {
        if !is_on(flags) {
            return match AUTO_ONLY.iter().find(|flag| flags.is_given(flag)) {
                Some(flag) => refuse(format!("--{flag} needs --initial-cluster-state=auto")),
                None => Ok(None),
            };
        }

        let source = source(flags)?;
        let size_file = flags
            .is_given("quorate-cluster-size-file")
            .then(|| PathBuf::from(flags.text("quorate-cluster-size-file")));
        let size = match (&size_file, &source) {
            (Some(_), _) if flags.is_given("quorate-cluster-size") => {
                return refuse("give either --quorate-cluster-size or --quorate-cluster-size-file");
            }
            (Some(path), _) => read_cluster_size(path).or_else(|error| {
                refuse(format!(
                    "--quorate-cluster-size-file {}: {}",
                    path.display(),
                    notation::os_error(&error)
                ))
            })?,
            _ if flags.is_given("quorate-cluster-size") => flags.uint("quorate-cluster-size") as usize,
            (_, PeerSource::List(members)) => members.0.len(),
            _ => {
                return refuse(
                    "--quorate-cluster-size is required unless --initial-cluster lists the members",
                );
            }
        };
        if size == 0 {
            return refuse("--quorate-cluster-size must be at least 1");
        }

        if flags.int("max-learners") < 1 {
            return refuse(
                "--max-learners must be at least 1 with --initial-cluster-state=auto: hosts join as learners",
            );
        }
        if let Some(url) = flags.urls("initial-advertise-peer-urls").iter().find(|url| is_wildcard(url)) {
            return refuse(format!(
                "other hosts cannot reach --initial-advertise-peer-urls {url}; omit the flag, or give this host's address"
            ));
        }

        let after = flags.duration("quorate-replace-after");
        if after.0 != 0 && after < INTERVAL_MIN {
            return refuse(format!(
                "--quorate-replace-after must be 0 or at least {} (set to {after})",
                INTERVAL_MIN
            ));
        }

        let may_found = flags.bool("quorate-founding");
        Ok(Some(Auto {
            size,
            size_file,
            replace_after: (after.0 != 0).then(|| after.to_std()),
            may_found,
            source,
        }))
    }
}

/// Reads the file of `--quorate-cluster-size-file`.
pub fn read_cluster_size(path: &Path) -> io::Result<usize> {
    let invalid = || io::Error::other("expected a file with one number, which is at least 1");
    let metadata = fs::metadata(path)?;
    // A pipe could block for ever.
    if !metadata.is_file() || metadata.len() > SIZE_FILE_BYTES_MAX {
        return Err(invalid());
    }

    let size = notation::text::decode(&fs::read(path)?).map_err(io::Error::other)?.trim().parse();
    size.ok().filter(|size| *size > 0).ok_or_else(invalid)
}

fn source(flags: &Flags) -> Result<PeerSource, Invalid> {
    if !flags.texts("discovery-endpoints").is_empty() {
        return refuse("--discovery-endpoints cannot be used with --initial-cluster-state=auto");
    }

    let given: Vec<&str> = SOURCES.into_iter().filter(|flag| !flags.text(flag).is_empty()).collect();
    let [flag] = given[..] else {
        let found = if given.is_empty() { "none".to_owned() } else { format!("--{}", given.join(" and --")) };
        return refuse(format!(
            "--initial-cluster-state=auto needs exactly one of --{} (found {found})",
            SOURCES.join(", --")
        ));
    };

    let text = flags.text(flag);
    let suffix = flags.text("discovery-srv-name");
    let source = match flag {
        "discovery-srv" => Ok(PeerSource::Records { domain: text.to_owned(), suffix: suffix.to_owned() }),
        _ if !suffix.is_empty() => return refuse("--discovery-srv-name needs --discovery-srv"),
        "initial-cluster" => list(text).map(PeerSource::List),
        "quorate-peers-dns" => dns_url(text).map(PeerSource::Name),
        "quorate-peers-file" => Ok(PeerSource::File(text.into())),
        _ => Ok(PeerSource::Command(text.to_owned())),
    };
    source.or_else(|error| refuse(format!("invalid --{flag}: {error}")))
}

fn list(text: &str) -> Result<InitialMembers, String> {
    let members = InitialMembers::parse(text).map_err(|error| error.to_string())?;
    members.check_duplicates().map_err(|error| error.to_string())?;
    if members.0.is_empty() { Err("it lists no member".to_owned()) } else { Ok(members) }
}

fn dns_url(text: &str) -> Result<Url, String> {
    let is_valid =
        |url: &Url| !url.scheme().is_unix() && !url.host().is_empty() && url.port().parse::<u16>().is_ok();
    let url = Url::parse(text).ok().filter(is_valid);
    url.ok_or_else(|| format!("expected http://NAME:PORT or https://NAME:PORT, found {text}"))
}

#[cfg(test)]
mod tests {
    use super::{super::testing::*, *};

    #[test]
    fn unusable_settings_are_refused() {
        const LIST: &str = "--initial-cluster a=http://a:1";
        for (source, more, expected) in [
            ("", "", "(found none)"),
            (LIST, "--quorate-peers-file f", "(found --initial-cluster and --quorate-peers-file)"),
            ("--quorate-peers-file f", "", "--quorate-cluster-size is required"),
            ("--quorate-peers-dns etcd:2380", "", "expected http://NAME:PORT"),
            ("--initial-cluster a=http://a:1,b=http://a:1", "", "duplicate url"),
            ("--discovery-endpoints a", "--discovery-token t", "cannot be used"),
            (LIST, "--quorate-cluster-size 3 --quorate-cluster-size-file f", "give either"),
            (LIST, "--quorate-cluster-size-file missing", "missing: no such file"),
            (LIST, "--quorate-cluster-size-file /dev/zero", "one number"),
            (LIST, "--quorate-cluster-size 0", "must be at least 1"),
            (LIST, "--quorate-replace-after -1s", "must be 0 or at least 1ms"),
            (LIST, "--quorate-stop-reservation 0", "must be at least 1ms"),
            ("--initial-cluster-state new", "--quorate-founding=false", "needs --initial-cluster-state=auto"),
            (LIST, "--max-learners 0", "join as learners"),
            (LIST, "--discovery-srv-name x", "needs --discovery-srv"),
            (LIST, "--initial-advertise-peer-urls http://0.0.0.0:1", "cannot reach"),
            (
                "--initial-cluster-state new",
                "--quorate-replace-after 1s",
                "needs --initial-cluster-state=auto",
            ),
        ] {
            let error =
                outcome(&format!("--initial-cluster-state auto {source} {more}")).expect_err(expected);
            assert!(error.to_string().contains(expected), "{error}");
        }
    }

    #[test]
    fn a_list_gives_the_size_and_the_host_gives_the_name() {
        let config =
            config("--initial-cluster-state auto --initial-cluster a=http://a:1,a=http://a:2,b=http://b:1");
        assert_eq!(config.cluster.auto().expect("auto").size, 2);
        assert_ne!(config.member.name, "default");
        assert_eq!(config.member.data_dir, PathBuf::from("default.etcd"));
    }

    #[test]
    fn advertised_urls_follow_the_listen_urls() {
        let text = "{initial-cluster-state: auto, listen-peer-urls: 'https://0.0.0.0:1', listen-client-urls: 'http://10.0.0.1:2'}";
        let mut flags = flags::file::parse(text).expect("valid");
        let error = apply_defaults(&mut flags, || Err("no route".into())).expect_err("no address");
        assert!(error.to_string().ends_with("set --initial-advertise-peer-urls"));
        apply_defaults(&mut flags, || Ok("fd00::7".into())).expect("valid");
        let advertised = ADVERTISED.map(|(flag, _)| flags.urls(flag)[0].as_str());
        assert_eq!(advertised, ["https://[fd00::7]:1", "http://10.0.0.1:2"]);
    }
}
