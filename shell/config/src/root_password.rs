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
/// With this variable, Bitnami's image starts without a password.
const ALLOW_NONE: &str = "ALLOW_NONE_AUTHENTICATION";

#[derive(Clone)]
pub enum RootPassword {
    Flag(PathBuf),
    /// `allows_none` is true if `ALLOW_NONE_AUTHENTICATION` permits an open cluster.
    FileVariable {
        path: PathBuf,
        allows_none: bool,
    },
    Variable {
        text: String,
        allows_none: bool,
    },
    /// The variable of this name is set, and has no value.
    EmptyVariable(&'static str),
}

impl RootPassword {
    /// The file wins if both variables have a value. An empty variable is more likely a failed substitution than a wish
    /// for an open cluster, so it counts as a password that cannot be used, unless [`ALLOW_NONE`] says otherwise.
    pub(super) fn from_variables(variables: &Variables) -> Option<RootPassword> {
        let find =
            |name: &str| variables.iter().find(|(key, _)| key == name).map(|(_, value)| value.as_str());
        let allows_none =
            find(ALLOW_NONE).is_some_and(|value| ["yes", "true", "1"].contains(&&*value.to_lowercase()));

        match (find(ROOT_PASSWORD_FILE), find(ROOT_PASSWORD)) {
            (Some(path), _) if !path.is_empty() => {
                Some(RootPassword::FileVariable { path: path.into(), allows_none })
            }
            (_, Some(text)) if !text.is_empty() => {
                Some(RootPassword::Variable { text: text.into(), allows_none })
            }
            (Some(_), _) if !allows_none => Some(RootPassword::EmptyVariable(ROOT_PASSWORD_FILE)),
            (_, Some(_)) if !allows_none => Some(RootPassword::EmptyVariable(ROOT_PASSWORD)),
            _ => None,
        }
    }

    /// True if the member does not start in a cluster that has held keys, and has never enabled authentication. Other
    /// images leave such a cluster open in spite of their variables, so its clients may have no login.
    pub fn refuses_open_cluster(&self) -> bool {
        matches!(
            self,
            RootPassword::FileVariable { allows_none: false, .. }
                | RootPassword::Variable { allows_none: false, .. }
        )
    }

    /// # Errors
    /// The text names the source and the cause, and not the password.
    pub fn read(&self) -> Result<String, String> {
        let password = match self {
            RootPassword::Flag(path) | RootPassword::FileVariable { path, .. } => read_password_file(path),
            RootPassword::Variable { text, .. } => Ok(text.clone()),
            RootPassword::EmptyVariable(name) => {
                return Err(format!(
                    "{name} is empty; give it a value, or unset it to run without a password"
                ));
            }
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
            RootPassword::FileVariable { .. } => write!(f, "the file of {ROOT_PASSWORD_FILE}"),
            RootPassword::Variable { .. } => f.write_str(ROOT_PASSWORD),
            RootPassword::EmptyVariable(name) => f.write_str(name),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_empty_variable_does_not_open_a_cluster() {
        let read = |line: &str| {
            let pairs = line.split_whitespace().map(|pair| pair.split_once('=').unwrap());
            let variables = Vec::from_iter(pairs.map(|(name, value)| (name.to_owned(), value.to_owned())));
            RootPassword::from_variables(&variables).map(|source| source.read())
        };

        for name in [ROOT_PASSWORD, ROOT_PASSWORD_FILE] {
            for other in ["", "ALLOW_NONE_AUTHENTICATION=no"] {
                let error = read(&format!("{name}= {other}")).unwrap().unwrap_err();
                assert!(error.starts_with(&format!("{name} is empty")), "{error}");
            }
            assert_eq!(read(&format!("{name}= ALLOW_NONE_AUTHENTICATION=Yes")), None);
        }
        assert_eq!(read("ETCD_ROOT_PASSWORD_FILE= ETCD_ROOT_PASSWORD=a"), Some(Ok("a".into())));
        assert_eq!(read("ETCD_ROOT_PASSWORD=a ALLOW_NONE_AUTHENTICATION=yes"), Some(Ok("a".into())));
        assert_eq!(read(""), None);
    }
}
