//! `quorate secret issue`.

use crate::staged::{PRIVATE, PUBLIC, Staged, unwritten};
use cobra::{
    exit::{self, Failure, Outcome, write_line},
    flag::Flags,
};
use pem::{EncodeConfig, LineEnding, Pem};
use std::{
    env,
    ffi::OsString,
    fs,
    path::{Path, PathBuf},
    time::UNIX_EPOCH,
};
use terminal::argument;
use tls::{
    Summary,
    secret::{Keyring, Port, Request, Usage, check_host, fingerprint_in},
};

/// A hundred years.
const DAYS_MAX: u16 = 36_500;
/// For each port: the files of its CAs, its certificate and its key. A client gets only the first row.
const FILES: [(Port, [&str; 3]); 2] =
    [(Port::Client, ["ca.crt", "tls.crt", "tls.key"]), (Port::Peer, ["peer-ca.crt", "peer.crt", "peer.key"])];

pub struct Args<'a> {
    usage: Usage,
    days: u16,
    secret_file: PathBuf,
    directory: &'a Path,
}

impl<'a> Args<'a> {
    pub fn parse(flags: &'a Flags) -> Result<Args<'a>, Failure> {
        let usage = usage(flags).map_err(exit::with(exit::BAD_ARGS))?;
        let days = u16::try_from(flags.int("days")).ok().filter(|days| (1..=DAYS_MAX).contains(days));
        let days =
            days.ok_or_else(|| Failure::new(exit::BAD_ARGS, format!("--days must be from 1 to {DAYS_MAX}")))?;

        let secret_file = match flags.changed("secret-file") {
            true => flags.string("secret-file").into(),
            false => env::var_os("ETCDCTL_SECRET_FILE")
                .filter(|path| !path.is_empty())
                .or_else(secret_of_host)
                .ok_or_else(|| {
                    Failure::new(exit::ERROR, "give --secret-file, or export ETCDCTL_SECRET_FILE")
                })?,
        };

        Ok(Args {
            usage,
            days,
            secret_file: secret_file.into(),
            directory: Path::new(flags.string("output")),
        })
    }
}

fn secret_of_host() -> Option<OsString> {
    let member = local::Member::of_host().filter(|member| !member.settings.secret_file.is_empty())?;
    member.announce();
    Some(member.settings.secret_file.into())
}

pub fn run(args: Args<'_>) -> Outcome {
    let Args { usage, days, secret_file, directory } = args;
    let keyring = Keyring::open(&secret_file).map_err(exit::with(exit::BAD_ARGS))?;
    let secrets = keyring.secrets();
    let unix_seconds = UNIX_EPOCH.elapsed().map_or(0, |since| since.as_secs() as i64);

    fs::create_dir_all(directory).map_err(unwritten(directory))?;
    let mut staged = Vec::new();
    let mut last_day = String::new();
    for (port, names) in &FILES[..if matches!(usage, Usage::Member { .. }) { 2 } else { 1 }] {
        let [authorities, certificate, key] = names.map(|name| directory.join(name));
        refuse_foreign(&authorities, &authorities)?;
        refuse_foreign(&certificate, &certificate)?;
        refuse_foreign(&key, &certificate)?;

        let request = Request { usage: &usage, unix_seconds, days };
        let issued = secrets.signer().authority(*port).issue(request).map_err(exit::with(exit::ERROR))?;
        let trusted: String =
            secrets.trusted().map(|it| encode("CERTIFICATE", it.authority(*port).certificate())).collect();

        staged.push(Staged::write(&authorities, &trusted, PUBLIC)?);
        staged.push(Staged::write(&certificate, &encode("CERTIFICATE", &issued.certificate), PUBLIC)?);
        staged.push(Staged::write(&key, &encode("PRIVATE KEY", &issued.key), PRIVATE)?);
        last_day = issued.last_day.to_string();
    }

    // No file is replaced until all are written, so that a full disk cannot part a certificate from its key.
    staged.into_iter().try_for_each(Staged::publish)?;
    write_line(&format!(
        "Issued from the secret {}. The certificate expires on {last_day}, and does not renew itself: run this command again \
         before then.\n{}",
        secrets.signer().fingerprint,
        instructions(&usage, directory)
    ))
}

fn usage(flags: &Flags) -> Result<Usage, String> {
    let user = flags.string("user");
    let hosts = flags.strings("member").to_vec();
    match (flags.changed("user"), flags.changed("member")) {
        (true, true) => Err("a member's certificate has no user; give either --user or --member".into()),
        (true, false) if user.is_empty() => {
            Err("--user is empty; leave it out for a certificate without a user".into())
        }
        (true, false) if user.starts_with("root:") => {
            Err("--user takes only a name; the certificate would show the password to everyone".into())
        }
        (has_user, false) => Ok(Usage::Client { user: has_user.then(|| user.to_owned()) }),
        (false, true) if hosts.is_empty() => Err("--member needs the member's names and addresses".into()),
        (false, true) => {
            hosts
                .iter()
                .try_for_each(|host| check_host(host))
                .map_err(|error| format!("--member: {error}"))?;
            Ok(Usage::Member { hosts })
        }
    }
}

/// Refuses to replace `path`, unless the file `certificates` shows that it came from a secret.
fn refuse_foreign(path: &Path, certificates: &Path) -> Outcome {
    let blocks = fs::read(certificates).ok().and_then(|text| pem::parse_many(text).ok()).unwrap_or_default();
    let is_ours = |block: &Pem| {
        Summary::of(&[block.contents()], "")
            .is_some_and(|it| fingerprint_in(&it.issuer.common_name).is_some())
    };
    let is_from_secret = || !blocks.is_empty() && blocks.iter().all(is_ours);
    if path.symlink_metadata().is_err() || is_from_secret() {
        return Ok(());
    }

    let text = format!(
        "{} exists, and was not issued from a secret; move it away, or choose another --output",
        path.display()
    );
    Err(Failure::new(exit::BAD_ARGS, text))
}

fn encode(label: &str, der: &[u8]) -> String {
    pem::encode_config(&Pem::new(label, der), EncodeConfig::new().set_line_ending(LineEnding::LF))
}

fn instructions(usage: &Usage, directory: &Path) -> String {
    let [[ca, certificate, key], [peer_ca, peer_certificate, peer_key]] =
        FILES.map(|(_, names)| names.map(|name| argument(directory.join(name).display().to_string())));
    let Usage::Client { user } = usage else {
        return format!(
            "Start the member with https:// URLs, and with:\n  \
             --trusted-ca-file {ca} --cert-file {certificate} --key-file {key} --client-cert-auth\n  \
             --peer-trusted-ca-file {peer_ca} --peer-cert-file {peer_certificate} --peer-key-file {peer_key} --peer-client-cert-auth"
        );
    };

    let rights = match user {
        // Kubernetes has such names, so they cannot be refused.
        Some(user) if user.contains(':') => {
            "it acts as the user whose name is the whole text of --user, including the colon.\n\
             If the text after the colon is a password, issue the files again without the password"
                .to_owned()
        }
        Some(user) => format!("it acts as the user {}", argument(user)),
        None => "it must also log in".to_owned(),
    };
    format!(
        "While authentication is off, the client may do everything; otherwise {rights}. Use https:// endpoints, and:\n  \
         etcdctl, curl:   --cacert {ca} --cert {certificate} --key {key}\n  \
         kube-apiserver:  --etcd-cafile {ca} --etcd-certfile {certificate} --etcd-keyfile {key}"
    )
}
