//! The settings of the audit log.

use crate::{Invalid, flags::Flags, invalid::refuse, security::path};
use logging::Rotation;
use std::path::PathBuf;

const ROTATION: &str = "log-rotation-config-json";
/// The rotated files that are kept unless the flag for rotation is given. Its default keeps all, and would fill the disk.
const FILES_DEFAULT: usize = 10;

#[derive(Clone, Debug)]
pub struct Audit {
    pub path: PathBuf,
    pub rotation: Rotation,
    pub has_reads: bool,
    pub excluded_prefixes: Vec<String>,
}

impl Audit {
    pub(super) fn new(flags: &Flags) -> Result<Option<Audit>, Invalid> {
        let has_reads = flags.bool("quorate-audit-reads");
        // An empty prefix, as after a last comma, would exclude everything.
        let given = flags.texts("quorate-audit-exclude").iter().map(|prefix| prefix.trim_start().to_owned());
        let excluded_prefixes: Vec<String> = given.filter(|prefix| !prefix.is_empty()).collect();

        let Some(path) = path(flags, "quorate-audit-log") else {
            if has_reads || !excluded_prefixes.is_empty() {
                return refuse("--quorate-audit-reads and --quorate-audit-exclude need --quorate-audit-log");
            }
            return Ok(None);
        };

        let name = flags.text("quorate-audit-log");
        if ["default", logging::JOURNAL].contains(&name)
            || name.contains("://")
            || notation::parse_bool(name).is_ok()
        {
            return refuse(format!(
                "--quorate-audit-log takes a file's path, stdout or stderr (set to {name})"
            ));
        }

        let is_file = !logging::audit::is_stream(&path) && !path.starts_with("/dev");
        let is_log_output = flags.texts("log-outputs").iter().any(|output| output == name);
        if is_log_output && is_file {
            return refuse("--quorate-audit-log must not be one of --log-outputs");
        }

        let mut rotation = Rotation::parse(flags.text(ROTATION)).map_err(Invalid::Flag)?;
        if !flags.is_given(ROTATION) {
            rotation.files_max = Some(FILES_DEFAULT);
        } else if rotation.files_max.is_none() && rotation.age_max.is_none() && is_file {
            log::warn!(
                "all files of the audit log are kept, and may fill the disk; set maxbackups or maxage in --{ROTATION}"
            );
        }
        Ok(Some(Audit { path, rotation, has_reads, excluded_prefixes }))
    }
}
