//! The source of the first password of `root`: a flag, or the variables that other images of etcd read.

use crate::{
    flags::{
        Flags,
        environment::{ROOT_PASSWORD, ROOT_PASSWORD_FILE, Variables},
        table,
    },
    secret::PASSWORD_FILE,
};
use std::{
    fmt,
    fs::File,
    io::Read,
    path::{Path, PathBuf},
};

/// bcrypt ignores the bytes of a password beyond this length.
const PASSWORD_BYTES_MAX: usize = 72;
/// No more of the file is read.
const FILE_BYTES_MAX: u64 = 4096;

#[derive(Clone)]
pub enum RootPassword {
    Flag(PathBuf),
    FileVariable(PathBuf),
    Variable(String),
}

impl RootPassword {
    /// The file wins if both variables are set. An empty variable counts as unset.
    pub(super) fn from_variables(variables: &Variables) -> Option<RootPassword> {
        let find = |name: &str| {
            let (_, value) = variables.iter().find(|(key, _)| key == name)?;
            if value.is_empty() {
                log::warn!("{name} is empty, and sets no password");
                return None;
            }
            Some(value)
        };

        let file = find(ROOT_PASSWORD_FILE).map(|path| RootPassword::FileVariable(path.into()));
        file.or_else(|| find(ROOT_PASSWORD).map(|text| RootPassword::Variable(text.clone())))
    }

    /// # Errors
    /// The text names the source and the cause, and not the password.
    pub fn read(&self) -> Result<String, String> {
        let password = match self {
            RootPassword::Flag(path) | RootPassword::FileVariable(path) => read_password_file(path),
            RootPassword::Variable(text) => Ok(text.clone()),
        };

        let checked = password.and_then(|password| match password.len() {
            ..=PASSWORD_BYTES_MAX => Ok(password),
            _ => Err("the password is too long".into()),
        });
        checked.map_err(|cause| {
            format!("{self:?}: {cause}; it must hold one password of 1 to {PASSWORD_BYTES_MAX} bytes")
        })
    }
}

/// Call this before the flags and variables are logged.
///
/// # Errors
/// `--quorate-root-password-file` names no file, so its value may be the password.
pub fn check_password_path(flags: &Flags, variables: &Variables) -> Result<(), String> {
    let variable = variables.iter().find(|(key, _)| *key == table::variable_of(PASSWORD_FILE));
    let path = match variable {
        Some((_, path)) if !flags.is_given(PASSWORD_FILE) => path,
        _ => flags.text(PASSWORD_FILE),
    };

    match Path::new(path).metadata() {
        Err(error) if !path.is_empty() => Err(format!(
            "--{PASSWORD_FILE}: {}; give the path of a file that holds the password",
            notation::os_error(&error)
        )),
        _ => Ok(()),
    }
}

/// Returns the only line that is not blank. Spaces in it are part of the password.
///
/// # Errors
/// The text names neither the content nor the path, which may be the password by mistake.
pub fn read_password_file(path: &Path) -> Result<String, String> {
    let mut bytes = Vec::new();
    let read = File::open(path).and_then(|file| file.take(FILE_BYTES_MAX).read_to_end(&mut bytes));
    read.map_err(|error| notation::os_error(&error))?;
    let text = notation::text::decode(&bytes).map_err(|error| error.to_string())?;

    let mut lines = text.lines().filter(|line| !line.trim().is_empty());
    match (lines.next(), lines.next()) {
        (Some(line), None) => Ok(line.to_owned()),
        (None, _) => Err("the file is empty".into()),
        (Some(_), Some(_)) => Err("the file has several lines".into()),
    }
}

/// Names the source. A path is left out, because it may be the password by mistake.
impl fmt::Debug for RootPassword {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            RootPassword::Flag(_) => write!(f, "the file of --{PASSWORD_FILE}"),
            RootPassword::FileVariable(_) => write!(f, "the file of {ROOT_PASSWORD_FILE}"),
            RootPassword::Variable(_) => f.write_str(ROOT_PASSWORD),
        }
    }
}
