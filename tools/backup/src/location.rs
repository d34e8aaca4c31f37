//! Opens the store that a URL names.

use cobra::{
    exit::{self, Failure},
    flag::Flags,
};
use local::Agent;

use crate::{
    flags::{FROM, IDENTITY, INSTANCE, UNENCRYPTED},
    format::keys::Keys,
    moment,
    store::{Cloud, Directory, Store},
};

pub enum Location<'a> {
    Directory(&'a str),
    Bucket { scheme: &'a str, rest: &'a str },
}

impl<'a> Location<'a> {
    pub fn parse(url: &'a str) -> Result<Location<'a>, Failure> {
        // Such a slip would otherwise put the backup into a local directory named `s3:`.
        let is_slip = |path: &str| {
            path.starts_with("s3//") || path.split('/').next().is_some_and(|first| first.contains(':'))
        };

        // Other text before `://`, such as Azure's connection string, may hold a key, and must not be repeated.
        let is_scheme = |text: &str| text.bytes().all(|byte| byte.is_ascii_alphanumeric());

        match url.split_once("://") {
            Some(("file", path)) if path.starts_with('/') => Ok(Location::Directory(path)),
            // A secret key may contain slashes.
            Some((_, rest)) if rest.contains('@') && is_slip(rest) => Err(Failure::new(
                exit::BAD_ARGS,
                "the backup location's URL takes no credentials; export them instead (docs/backup.md#credentials)",
            )),
            Some((scheme, rest)) if is_scheme(scheme) && scheme != "file" => {
                Ok(Location::Bucket { scheme, rest })
            }
            _ if url.is_empty() || is_slip(url) => Err(Failure::new(
                exit::BAD_ARGS,
                "the backup location must be a directory, or a URL such as s3://BUCKET/PREFIX",
            )),
            _ => Ok(Location::Directory(url)),
        }
    }

    pub fn open(&self, access: &StoreAccess) -> Result<Box<dyn Store>, Failure> {
        moment::check_zone().map_err(exit::with(exit::BAD_ARGS))?;

        match (self, access.may_ask_instance) {
            (Location::Directory(_), true) => {
                Err(Failure::new(exit::BAD_ARGS, "a directory needs no --instance-credentials"))
            }
            (Location::Directory(path), false) => Ok(Box::new(Directory(path.into()))),
            (Location::Bucket { scheme, rest }, may_ask_instance) => {
                let agent =
                    access.may_use_agent.then(|| Agent::of_location(&format!("{scheme}://{rest}"))).flatten();
                let cloud = Cloud::open(scheme, rest, may_ask_instance, agent.as_ref())
                    .map_err(exit::with(exit::BAD_ARGS))?;
                Ok(Box::new(cloud.waiting_out_outages(access.waits_out_outages)))
            }
        }
    }
}

/// The options with which a command opens a store.
pub struct StoreAccess {
    pub(crate) identity_files: Vec<String>,
    allows_unencrypted: bool,
    /// True with [`INSTANCE`].
    pub(crate) may_ask_instance: bool,
    waits_out_outages: bool,
    /// False for `restore --copy`, which uses none of this host's settings.
    may_use_agent: bool,
}

impl StoreAccess {
    /// The command must have the flag [`INSTANCE`], and may have both [`IDENTITY`] and [`UNENCRYPTED`].
    pub fn parse(flags: &Flags) -> StoreAccess {
        let takes_keys = flags.lookup(IDENTITY.name).is_some();
        StoreAccess {
            identity_files: if takes_keys { flags.strings(IDENTITY.name).to_vec() } else { Vec::new() },
            allows_unencrypted: takes_keys && flags.bool(UNENCRYPTED.name),
            may_ask_instance: flags.bool(INSTANCE.name),
            // The writer and the doctor have no `--from`. They report an outage at once.
            waits_out_outages: flags.lookup(FROM.name).is_some(),
            may_use_agent: flags.lookup("copy").is_none() || !flags.bool("copy"),
        }
    }

    pub(crate) fn read_keys(&self) -> Result<Keys, Failure> {
        let mut keys = Keys::new(self.allows_unencrypted);
        for file in &self.identity_files {
            keys.add_identity_file(file.as_ref()).map_err(exit::with(exit::BAD_ARGS))?;
        }
        Ok(keys)
    }
}
