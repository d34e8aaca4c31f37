//! `bench tenants`: many tenants share three members, and some of them run away.
//!
//! The runaways of [`keys`] write without end, and meet the limits of their prefixes. Those of [`floods`] make the members
//! hold leases, tokens, watchers, streams and lock waiters.

mod flood;
mod floods;
mod keys;
mod neighbours;
mod ordinary;
mod users;

use crate::{options, process::Setup, report::Figures};
use arguments::Arguments;
use flood::Kind;
use std::{fmt, io, time::Duration};

pub const OPTIONS: [&str; 4] = ["tenants", "limit-mib", "runaways", "pairs"];

/// The name in `--runaways` for the tenants that write keys.
const KEYS: &str = "keys";
/// The name in `--runaways` for all floods at the same time.
const TOGETHER: &str = "together";

#[derive(Clone, Debug)]
pub struct Plan {
    load: ordinary::Load,
    runaways: Vec<String>,
}

impl fmt::Display for Plan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let ordinary::Load { tenants, limit_bytes, .. } = self.load;
        write!(
            f,
            "{tenants} tenants with {} MiB each; runaways: {}",
            limit_bytes >> 20,
            self.runaways.join(", ")
        )
    }
}

impl Plan {
    pub fn parse(given: &Arguments, length: Duration) -> Result<Plan, String> {
        let tenants = options::number(given, "tenants", 200, 4..=5000)?;
        let limit_bytes = options::number(given, "limit-mib", 8, 4..=1024)? << 20;
        let known = [&[KEYS][..], &Kind::ALL.map(Kind::name), &[TOGETHER]].concat();
        let runaways = options::select(given, "runaways", known)?.into_iter().map(str::to_owned).collect();
        Ok(Plan { load: ordinary::Load { tenants, limit_bytes, length }, runaways })
    }

    /// Returns the figures, and whether the bounds have held and spared the ordinary tenants.
    pub fn run(&self, setup: &Setup) -> io::Result<(Figures, bool)> {
        let (mut figures, mut holds) = (Vec::new(), true);
        for name in &self.runaways {
            let kinds = Vec::from_iter(
                Kind::ALL.into_iter().filter(|kind| [TOGETHER, kind.name()].contains(&&**name)),
            );
            let (more, has_held) = if name == KEYS {
                keys::run(self.load, setup)?
            } else {
                floods::run(self.load, setup, name, &kinds)?
            };
            figures.extend(more);
            holds &= has_held;
        }
        Ok((figures, holds))
    }
}
