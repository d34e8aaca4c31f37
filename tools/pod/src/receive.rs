//! `pod receive`. A broken `kubectl exec` looks like the end of the input, so the file is checked before it gets its name.

use std::{
    fmt::Display,
    io::{self, BufRead as _},
    path::Path,
};

use cobra::exit::{self, Failure, Outcome, write_line};
use follow::Scratch;
use notation::os_error;
use terminal::argument;

pub fn run(output: &str) -> Outcome {
    let path = Path::new(output);
    if path.file_name().is_none() || output.ends_with('/') || path.symlink_metadata().is_ok() {
        let cause = format!("--output {output:?} must name a file that does not exist");
        return Err(Failure::new(exit::BAD_ARGS, cause));
    }

    let dir = path.parent().filter(|dir| !dir.is_empty()).unwrap_or(Path::new("."));
    let received = Scratch::new(dir).map_err(failed)?;
    let mut input = io::stdin().lock();
    while let piece @ [_, ..] = input.fill_buf().map_err(|error| failed(os_error(&error)))? {
        received.append(piece).map_err(failed)?;
        let length = piece.len();
        input.consume(length);
    }

    let revision = match follow::snapshot::read(&received.path(), |remains| Ok(remains.state.revision())) {
        Ok(revision) => revision,
        Err(follow::Error::File { reason, .. }) => {
            return Err(failed(format!("the standard input is not an intact snapshot: {reason}")));
        }
        Err(error) => return Err(failed(error)),
    };

    received.publish(path).map_err(|error| failed(os_error(&error)))?;
    write_line(&format!("Stored revision {revision} in {}.", argument(output)))
}

fn failed(cause: impl Display) -> Failure {
    Failure::new(exit::ERROR, format!("nothing was stored: {cause}"))
}
