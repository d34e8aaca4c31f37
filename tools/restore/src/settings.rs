//! Finds this host's member in the flags, or else in the member's own settings.

use std::path::Path;

use crate::{
    options::BACKUP_FLAGS,
    planner::{Directory, Host},
};
use cobra::{
    exit::{Failure, bad_args},
    flag::Flags,
};
use local::{Agent, Member};
use notation::{Url, parse_urls};
use terminal::argument;

/// Also fills the member's credentials and `--from`, unless the caller has given them.
pub fn host(flags: &mut Flags) -> Result<Host, Failure> {
    let member = member(flags)?;
    member.announce();
    local::fill_credentials(&member, flags);

    let own = match member.settings.identified() {
        Err(_) if flags.changed("peer-urls") => member.settings,
        identified => identified.map_err(|error| bad_args(format!("{error}; or give --peer-urls")))?,
    };
    let flag_or = |flag, setting| if flags.changed(flag) { flags.string(flag).to_owned() } else { setting };
    let data = flag_or("data-dir", own.data_dir);
    if data.is_empty() {
        return Err(bad_args("give the member's --data-dir"));
    }

    let mut host = Host {
        directory: Directory {
            data,
            wal: Some(flag_or("wal-dir", own.wal_dir)).filter(|dir| !dir.is_empty()),
        },
        name: flag_or("name", own.name),
        peer_urls: peer_urls(&flag_or("peer-urls", sorted(&own.peer_urls).join(",")))?,
        client_urls: sorted(&own.client_urls),
        listed_urls: sorted(&own.listed_urls),
        is_auto: own.is_auto,
        has_settings: member.is_from_file && !["data-dir", "wal-dir"].iter().any(|name| flags.changed(name)),
        unread_backup: None,
    };
    if member.is_from_file {
        host.unread_backup = fill_backup(flags, &host.directory.data);
    }
    Ok(host)
}

/// Takes this host's settings, unless the command is about another member than theirs.
fn member(flags: &mut Flags) -> Result<Member, Failure> {
    let of_caller = Member::of_caller(flags.string("config-file"))?;
    let has_config_file = flags.changed("config-file") || std::env::var_os("ETCD_CONFIG_FILE").is_some();
    let may_use_file = !flags.bool("copy") && !flags.changed("once") && !has_config_file;
    let Some(mut of_host) = Member::of_host().filter(|_| may_use_file) else { return Ok(of_caller) };

    let usual = &of_host.settings.data_dir;
    let given =
        if flags.changed("data-dir") { flags.string("data-dir") } else { &of_caller.settings.data_dir };
    if given.is_empty() {
        return match local::other_directory(usual) {
            Some(sign) => Err(bad_args(format!(
                "give the member's --data-dir: {} means {}, but {sign}",
                local::MEMBER_FILE,
                argument(usual)
            ))),
            None => Ok(of_host),
        };
    }

    // The name and the WAL of one member must never be combined with the data of another.
    let resolved = |dir: &str| Path::new(dir).canonicalize().unwrap_or_else(|_| dir.into());
    let is_usual = resolved(given) == resolved(usual);
    let is_only_moved = of_host.settings.wal_dir.is_empty() && !has_data(usual) && !has_data(given);
    if !is_usual && !is_only_moved {
        // The member of the settings may keep its data there.
        if !has_data(usual) {
            local::fill_credentials(&of_host, flags);
        }
        return Ok(of_caller);
    }
    of_host.settings.data_dir = given.to_owned();
    Ok(of_host)
}

fn has_data(dir: &str) -> bool {
    Path::new(dir).join("member").exists()
}

/// Makes the agent's backup a source if the command needs one. Otherwise returns advice, because a location that is down
/// must not block the restore of a member's own data.
fn fill_backup(flags: &mut Flags, data_dir: &str) -> Option<String> {
    let agent = Agent::of_host().filter(|_| !flags.changed("from") && !flags.bool("join"))?;
    let is_wanted = BACKUP_FLAGS.iter().any(|name| flags.changed(name));
    let is_chosen = flags.changed("use") && flags.string("use") == agent.url;
    if is_wanted || is_chosen || !agent.is_encrypted() && !has_data(data_dir) {
        agent.fill(flags, "from");
        return None;
    }

    let url = argument(agent.url);
    Some(match agent.is_encrypted() {
        true => format!(
            "The backup in {url} is encrypted, and may have later writes. To compare it, add --identity with its key file."
        ),
        false => format!("The backup may have later writes. To compare it, add --from {url}."),
    })
}

fn peer_urls(text: &str) -> Result<Vec<String>, Failure> {
    match parse_urls(text) {
        _ if text.is_empty() => Ok(Vec::new()),
        Ok(urls) if !urls.iter().any(config::is_wildcard) => Ok(sorted(&urls)),
        _ => Err(bad_args(format!(
            "other hosts cannot reach the peer URLs {text:?}; give --peer-urls such as https://10.0.0.1:2380"
        ))),
    }
}

fn sorted(urls: &[Url]) -> Vec<String> {
    let mut urls: Vec<String> = urls.iter().map(Url::to_string).collect();
    urls.sort();
    urls
}
