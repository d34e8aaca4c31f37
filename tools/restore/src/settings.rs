//! Finds this host's member in the flags, or else in the member's own configuration.

use std::{env, ffi::OsString, net::IpAddr};

use crate::planner::{Directory, Host};
use cobra::{
    exit::{Failure, bad_args},
    flag::Flags,
};
use notation::{Url, parse_urls};

/// Also sets `--secret-file` to the member's secret, unless the caller has TLS settings.
pub fn host(flags: &mut Flags) -> Result<Host, Failure> {
    let text = |(key, value): (OsString, OsString)| key.into_string().ok().zip(value.into_string().ok());
    let variables: Vec<(String, String)> = env::vars_os().filter_map(text).collect();
    let own = config::whereabouts(flags.string("config-file"), &variables).map_err(bad_args)?;

    let is_given = |name: &&str| flags.changed(name) || env::var_os(session::variable(name)).is_some();
    if !own.secret_file.is_empty() && !["secret-file", "cacert", "cert", "key"].iter().any(is_given) {
        let flag = flags.lookup("secret-file").expect("a connection flag");
        flags.set(flag, &own.secret_file).map_err(bad_args)?;
    }

    let flag_or = |flag, setting| if flags.changed(flag) { flags.string(flag).to_owned() } else { setting };
    let data = flag_or("data-dir", own.data_dir);
    if data.is_empty() {
        return Err(bad_args("give the member's --data-dir"));
    }

    Ok(Host {
        directory: Directory {
            data,
            wal: Some(flag_or("wal-dir", own.wal_dir)).filter(|dir| !dir.is_empty()),
        },
        name: flag_or("name", own.name),
        peer_urls: peer_urls(&flag_or("peer-urls", own.peer_urls))?,
        client_urls: urls(&own.client_urls)?,
        listed_urls: own.listed_urls,
    })
}

fn peer_urls(text: &str) -> Result<Vec<String>, Failure> {
    let is_wildcard = |url: &Url| url.host().parse().is_ok_and(|ip: IpAddr| ip.is_unspecified());
    if text.is_empty() || parse_urls(text).is_ok_and(|urls| !urls.iter().any(is_wildcard)) {
        return urls(text);
    }
    Err(bad_args(format!(
        "other hosts cannot reach the peer URLs {text:?}; give --peer-urls such as https://10.0.0.1:2380"
    )))
}

fn urls(text: &str) -> Result<Vec<String>, Failure> {
    let parsed = if text.is_empty() { Vec::new() } else { parse_urls(text).map_err(bad_args)? };
    let mut urls: Vec<String> = parsed.iter().map(Url::to_string).collect();
    urls.sort();
    Ok(urls)
}
