//! The settings of this host's member.

use crate::file::{MEMBER, MEMBER_FILE};
use cobra::{
    complain,
    exit::{Failure, bad_args},
};
use config::{Invalid, Whereabouts, whereabouts};
use std::{collections::BTreeMap, env, ffi::OsString};

/// The default of the package's units. Their default name is left out, because a member's data knows its name better.
const DATA_DIR: &str = "/var/lib/etcd/default";

pub struct Member {
    pub settings: Whereabouts,
    /// False if the settings come only from the caller.
    pub is_from_file: bool,
}

impl Member {
    /// Reads the member's file. The caller's `ETCD_*` variables override it, except the data directory, which tells one member
    /// from another. Returns `None` unless it is readable and valid.
    pub fn of_host() -> Option<Member> {
        let file = MEMBER.as_ref()?;
        let mut variables = BTreeMap::from([("ETCD_DATA_DIR".to_owned(), DATA_DIR.to_owned())]);
        variables.extend(file.variables.clone());
        variables.extend(own_variables().into_iter().filter(|(name, _)| name != "ETCD_DATA_DIR"));

        let settings = whereabouts(&file.words("DAEMON_ARGS"), &Vec::from_iter(variables));
        let skip = |error: &Invalid| {
            complain!("Skipping the settings in {MEMBER_FILE}: {}.", terminal::line(error.to_string()))
        };
        Some(Member { settings: settings.inspect_err(skip).ok()?, is_from_file: true })
    }

    /// Reads only the caller's `ETCD_*` variables, and the configuration file unless its path is empty.
    ///
    /// # Errors
    /// The file or a variable is invalid.
    pub fn of_caller(config_file: &str) -> Result<Member, Failure> {
        let arguments = [format!("--config-file={config_file}")];
        let settings = whereabouts(&arguments, &own_variables()).map_err(bad_args)?;
        Ok(Member { settings, is_from_file: false })
    }

    /// Call this when the command uses a setting.
    pub fn announce(&self) {
        if self.is_from_file {
            MEMBER.iter().for_each(|file| file.announce());
        }
    }
}

fn own_variables() -> Vec<(String, String)> {
    let text = |(name, value): (OsString, OsString)| name.into_string().ok().zip(value.into_string().ok());
    env::vars_os().filter_map(text).filter(|(_, value)| !value.is_empty()).collect()
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_defaults_are_those_of_the_unit() {
        let unit = include_str!("../../../packaging/systemd/etcd.service");
        assert!(unit.contains(&format!(" ETCD_DATA_DIR={} ", super::DATA_DIR)));
        assert!(unit.contains(&format!("EnvironmentFile=-{}\n", crate::MEMBER_FILE)));
    }
}
