//! The threads of a Quorate member, which otherwise depend on the machine's cores.

/// The kit uses the variable, because Go etcd ignores it with a warning but would refuse the flag.
pub(crate) const VARIABLE: &str = "ETCD_QUORATE_FRONT_THREADS";
pub(crate) const FLAG: &str = "--quorate-front-threads";

/// A `--quorate-front-threads` among a member's flags or variables overrides its layout.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Layout {
    /// Two threads for client connections and one for peers, as on a host with eight cores.
    #[default]
    Threads,
    /// The main loop serves all connections, as on a host with two cores.
    MainLoop,
    /// The program's own choice, for a measurement.
    OfMachine,
}

impl Layout {
    /// The layout of a cluster's member with this index, so that every cluster has both.
    pub fn mixed(index: usize) -> Layout {
        if index.is_multiple_of(2) { Layout::Threads } else { Layout::MainLoop }
    }

    /// The value of [`VARIABLE`].
    pub(crate) fn setting(self) -> Option<&'static str> {
        match self {
            Layout::Threads => Some("2"),
            Layout::MainLoop => Some("-1"),
            Layout::OfMachine => None,
        }
    }
}
