//! `quorate dump-db`, `dump-logs` and `verify`: print and check the files of a stopped member. They open the files and
//! write their log as `etcdutl` does.

mod dump_db;
mod dump_logs;
mod table;
mod text;

use cobra::{exit::Outcome, parse::Arg};
use utl::files;

use table::{Action, Invocation};
pub use table::{DUMP_DB, DUMP_LOGS, VERIFY};

/// # Errors
/// The files cannot be read, or fail the check.
pub fn run(run: Invocation, _argv: &[Arg]) -> Outcome {
    utl::console::install();
    let Some(action) = run.path.command().action else { unreachable!("only runnable commands are run") };
    match action {
        Action::DumpBuckets => dump_db::buckets(&run),
        Action::DumpBucket => dump_db::bucket(&run),
        Action::DumpHash => dump_db::hash(&run),
        Action::DumpLogs => dump_logs::run(&run),
        Action::Verify => utl::verify::directory(
            &files::argument(&run.args[0]),
            files::timeout(&run.flags),
            run.flags.bool("exact"),
        ),
    }
}
