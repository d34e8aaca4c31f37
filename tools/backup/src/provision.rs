//! What `quorate setup` gives the agents of a new cluster. Nothing here makes a request.

use std::{collections::BTreeMap, path::Path};

use cobra::exit::{Failure, bad_args};

use crate::{format::keys::Keys, location::Location, store};

pub struct Provision {
    /// The content of the key file.
    pub private_key: String,
    pub public_key: String,
    /// The location's path, if it is no bucket.
    pub directory: Option<String>,
    /// The bucket's settings and credentials.
    pub variables: BTreeMap<String, String>,
}

impl Provision {
    /// # Errors
    /// The location is invalid, or the exported credentials would not work on another host.
    pub fn new(url: &str, may_ask_instance: bool) -> Result<Provision, Failure> {
        let (directory, variables) = match Location::parse(url)? {
            Location::Directory(_) if may_ask_instance => {
                return Err(bad_args("a directory needs no --instance-credentials"));
            }
            Location::Directory(path) if Path::new(path).is_relative() => {
                return Err(bad_args("give the backup directory's absolute path on the hosts"));
            }
            Location::Directory(path) => (Some(path.to_owned()), BTreeMap::new()),
            Location::Bucket { scheme, rest } => {
                (None, store::Cloud::exported(scheme, rest, may_ask_instance).map_err(bad_args)?)
            }
        };

        let (private_key, public_key) = Keys::generate();
        Ok(Provision { private_key, public_key, directory, variables })
    }

    /// True if the value of this variable is the path of a file that the agent reads.
    pub fn names_file(variable: &str) -> bool {
        variable == "AWS_CA_BUNDLE" || store::KEY_FILE_VARIABLES.contains(&variable)
    }
}
