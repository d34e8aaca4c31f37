//! The settings of this host's backup agent.

use crate::file::{AGENT, File};
use cobra::flag::Flags;
use std::collections::BTreeMap;

pub struct Agent {
    file: &'static File,
    /// The backup location.
    pub url: &'static str,
    arguments: Vec<String>,
}

impl Agent {
    /// Returns `None` unless the agent's file is readable, and names a location.
    pub fn of_host() -> Option<Agent> {
        let file = AGENT.as_ref()?;
        let url = file.variables.get("BACKUP_URL").filter(|url| !url.is_empty())?;
        Some(Agent { file, url, arguments: file.words("BACKUP_ARGS") })
    }

    /// Returns the agent only if it writes to this location. Its credentials are sent nowhere else.
    pub fn of_location(url: &str) -> Option<Agent> {
        Agent::of_host().filter(|agent| agent.url.trim_end_matches('/') == url.trim_end_matches('/'))
    }

    pub fn has_flag(&self, name: &str) -> bool {
        let is_named =
            |word: &str| word.strip_prefix(name).is_some_and(|rest| rest.is_empty() || rest.starts_with('='));
        self.arguments
            .iter()
            .filter_map(|word| word.strip_prefix("--"))
            .any(|word| is_named(word) && !word.ends_with("=false"))
    }

    pub fn is_encrypted(&self) -> bool {
        self.has_flag("recipient") || self.has_flag("identity")
    }

    pub fn variables(&self) -> &'static BTreeMap<String, String> {
        &self.file.variables
    }

    /// Call this when the command uses a setting.
    pub fn announce(&self) {
        self.file.announce();
    }

    /// True once the command has taken a setting from this file, such as the location.
    pub fn is_in_use(&self) -> bool {
        self.file.is_announced()
    }

    /// Sets the flag of this name to the backup location.
    pub fn fill(&self, flags: &mut Flags, name: &str) {
        self.file.announce();
        crate::connection::set(flags, name, self.url);
    }
}
