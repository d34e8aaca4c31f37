//! `backup keygen`.

use std::{
    fs::{File, OpenOptions},
    io::Write as _,
    os::unix::fs::OpenOptionsExt as _,
};

use cobra::{
    complain,
    exit::{self, Failure, Outcome, write_line},
};
use notation::os_error;

use crate::format::keys::Keys;

pub fn run(path: &str) -> Outcome {
    let (content, public) = Keys::generate();
    let failed =
        |error| Failure::new(exit::ERROR, format!("cannot write the key {path:?}: {}", os_error(&error)));

    let mut file: File =
        OpenOptions::new().write(true).create_new(true).mode(0o600).open(path).map_err(failed)?;
    let written = file.write_all(content.as_bytes()).and_then(|()| file.sync_all());
    written.inspect_err(|_| drop(std::fs::remove_file(path))).map_err(failed)?;

    complain!(
        "Wrote the private key to {path:?}. Keep a copy outside the cluster, because you cannot restore a backup without it."
    );
    write_line(&public)
}
