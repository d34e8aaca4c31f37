//! Validates the flags, in etcd's order and with its error texts.

use super::{build::build, compaction::Mode, invalid::refuse, *};
use logging::{Format, JOURNAL, Level, Rotation, Settings};
use notation::{quote, quote_list};
use state::{
    Version,
    version::{CAPPED, SERVER},
};

const CLIENT_MEMORY_BYTES_MIN: u64 = 1 << 20;
const ELECTION_MS_MAX: u64 = 50_000;
const LOG_DEFAULT: &str = "default";
const SAMPLING_RATE_MAX: i64 = 1_000_000;

pub(super) fn set_up_log(flags: &Flags) -> Result<Settings, Invalid> {
    let settings = logging_settings(flags)?;
    logging::install(&settings).map_err(|error| Invalid::Flag(error.to_string()))?;
    Ok(settings)
}

pub(super) fn validate(mut flags: Flags, logging: Settings) -> Result<Config, Invalid> {
    secret::apply_defaults(&mut flags);
    auto::apply_defaults(&mut flags, advertise::detect_routable_host)?;

    check_urls(&flags)?;
    let auto = Auto::new(&flags)?;
    check_bootstrap(&flags)?;
    check_timing(&flags)?;
    if flags.urls("advertise-client-urls").is_empty() {
        return Err(Invalid::AdvertiseClientUrlsUnset);
    }

    let mode = compaction_mode(&flags)?;
    check_tracing(&flags)?;
    check_features(&flags)?;
    check_intervals(&flags)?;
    check_stop_reservation(&flags)?;
    warn_default_name(&flags);
    warn_doubtful_durations(&flags);
    mend_own_settings(&mut flags);

    security::check(&flags)?;
    secret::check_hosts(&flags)?;

    let release = release(&flags)?;
    let audit = Audit::new(&flags)?;
    Ok(build(flags, logging, mode, release, auto, audit))
}

fn warn_doubtful_durations(flags: &Flags) {
    for (row, duration) in &flags.doubtful_durations {
        let key = row.yaml.unwrap_or(row.name);
        log::warn!("{key} has no unit, and is taken as {duration}; this key counts nanoseconds");
    }
}

/// Warns of Quorate's settings that cannot do what they say. None stops the start, since a cluster may run with it.
fn mend_own_settings(flags: &mut Flags) {
    if flags.duration("quorate-reclaim").0 != 0 && !flags.bool("quorate-defrag") {
        log::warn!(
            "with --quorate-defrag=false, --quorate-reclaim cannot end a NOSPACE alarm until you run `etcdctl defrag`"
        );
    }

    let bytes = flags.uint("quorate-client-memory-bytes");
    if (1..CLIENT_MEMORY_BYTES_MIN).contains(&bytes) {
        log::warn!(bytes; "--quorate-client-memory-bytes is below 1 MiB, which cannot hold a request; using the default");
        flags.reset("quorate-client-memory-bytes");
    }
}

pub(super) fn warn_default_name(flags: &Flags) {
    let name = flags.text("name");
    if name == "default" {
        log::warn!(
            name:%;
            "it isn't recommended to use default name, please set a value for --name. Note that etcd might run into \
             issue when multiple members have the same default name"
        );
    }
}

pub(super) fn logging_settings(flags: &Flags) -> Result<Settings, Invalid> {
    match flags.text("logger") {
        "zap" => {}
        other => return refuse(format!("unknown logger option {}", quote(other))),
    }

    let outputs = flags.texts("log-outputs");
    let mixed = outputs.len() > 1;
    if mixed && outputs.iter().any(|output| output == LOG_DEFAULT) {
        return refuse(format!("multi logoutput for {} is not supported yet", quote(LOG_DEFAULT)));
    }
    let rotation = if flags.bool("enable-log-rotation") { Some(rotation(flags, outputs)?) } else { None };
    if mixed && outputs.iter().any(|output| output == JOURNAL) {
        return refuse(format!(
            "running with systemd/journal but other '--log-outputs' values ({}) are configured with 'default'; \
             override 'default' value with something else",
            quote_list(outputs)
        ));
    }

    let level = flags.text("log-level");
    let level =
        Level::parse(level).ok_or_else(|| Invalid::Panic(format!("unrecognized level: {}", quote(level))))?;
    let format = match flags.text("log-format") {
        "json" => Format::Json,
        "console" => Format::Console,
        other => return refuse(format!("unknown log format: {other}, supported values json, console")),
    };
    Ok(Settings { level, format, outputs: outputs.to_vec(), rotation })
}

/// Parses the log rotation settings. Rotation needs a single log file, so this fails if `outputs` names several files.
/// It also fails if the only output is `default`, `stderr` or `stdout`.
fn rotation(flags: &Flags, outputs: &[String]) -> Result<Rotation, Invalid> {
    let is_stream = |output: &&String| [LOG_DEFAULT, "stderr", "stdout"].contains(&output.as_str());
    let files = outputs.len() - outputs.iter().filter(is_stream).count();
    let is_single_stream = files == 0 && outputs.len() == 1;
    if files > 1 || is_single_stream {
        return refuse("--log-outputs requires a single file path when --log-rotate-config-json is defined");
    }
    Rotation::parse(flags.text("log-rotation-config-json")).map_err(Invalid::Flag)
}

fn check_urls(flags: &Flags) -> Result<(), Invalid> {
    check_bind(flags.urls("listen-peer-urls"))?;
    check_bind(flags.urls("listen-client-urls"))?;
    check_bind(flags.urls("listen-client-http-urls"))?;
    check_bind(flags.urls("listen-metrics-urls"))?;

    let joined = |flag: &str| {
        let texts: Vec<&str> = flags.urls(flag).iter().map(Url::as_str).collect();
        quote(texts.join(","))
    };
    check_hosts(flags.urls("initial-advertise-peer-urls")).map_err(|error| {
        let urls = joined("initial-advertise-peer-urls");
        Invalid::Flag(format!("--initial-advertise-peer-urls {urls} must be \"host:port\" ({error})"))
    })?;
    check_hosts(flags.urls("advertise-client-urls")).map_err(|error| {
        let urls = joined("advertise-client-urls");
        Invalid::Flag(format!(
            "--advertise-client-urls {urls} must be in the format \"host:port\", \"unix:/path/to/socket\" or \
             \"unixs:/path/to/socket\" ({error})"
        ))
    })
}

/// Checks that the host of each TCP listen URL is an IP address or `localhost`.
fn check_bind(urls: &[Url]) -> Result<(), Invalid> {
    let named = |url: &&Url| {
        !url.scheme().is_unix() && url.host() != "localhost" && url.host().parse::<IpAddr>().is_err()
    };
    match urls.iter().find(named) {
        Some(url) => refuse(format!("expected IP in URL for binding ({url})")),
        None => Ok(()),
    }
}

fn check_hosts(urls: &[Url]) -> Result<(), String> {
    match urls.iter().find(|url| !url.scheme().is_unix() && url.host().is_empty()) {
        Some(url) => Err(format!("unexpected empty host ({url})")),
        None => Ok(()),
    }
}

/// Requires at most one bootstrap method, with all of its flags.
fn check_bootstrap(flags: &Flags) -> Result<(), Invalid> {
    let state = flags.text("initial-cluster-state");
    if !["new", "existing", "auto"].contains(&state) {
        return refuse(format!("unexpected clusterState {}", quote(state)));
    }

    let endpoints = flags.texts("discovery-endpoints");
    let ways =
        ["initial-cluster", "discovery-srv"].iter().filter(|flag| !flags.text(flag).is_empty()).count()
            + usize::from(!endpoints.is_empty());
    if ways > 1 {
        return refuse(
            "multiple discovery or bootstrap flags are set. Choose one of \"initial-cluster\", \
             \"discovery-endpoints\" or \"discovery-srv\"",
        );
    }

    if flags.text("discovery-token").is_empty() != endpoints.is_empty() {
        return refuse("both --discovery-token and --discovery-endpoints must be set");
    }
    if endpoints.iter().any(|endpoint| endpoint.trim().is_empty()) {
        return refuse("--discovery-endpoints must not contain empty endpoints");
    }
    Ok(())
}

fn check_timing(flags: &Flags) -> Result<(), Invalid> {
    let heartbeat = flags.uint("heartbeat-interval");
    let election = flags.uint("election-timeout");
    if heartbeat == 0 {
        return refuse("--heartbeat-interval must be >0 (set to 0ms)");
    }
    if election == 0 {
        return refuse("--election-timeout must be >0 (set to 0ms)");
    }

    if heartbeat.saturating_mul(5) > election {
        return refuse(format!(
            "--election-timeout[{election}ms] should be at least as 5 times as --heartbeat-interval[{heartbeat}ms]"
        ));
    }
    if election > ELECTION_MS_MAX {
        return refuse(format!(
            "--election-timeout[{election}ms] is too long, and should be set less than {ELECTION_MS_MAX}ms"
        ));
    }
    Ok(())
}

fn compaction_mode(flags: &Flags) -> Result<Mode, Invalid> {
    match flags.text("auto-compaction-mode") {
        "periodic" => Ok(Mode::Periodic),
        "revision" => Ok(Mode::Revision),
        "" => refuse("undefined auto-compaction-mode"),
        other => refuse(format!("unknown auto-compaction-mode {}", quote(other))),
    }
}

fn check_tracing(flags: &Flags) -> Result<(), Invalid> {
    if !flags.bool("enable-distributed-tracing") {
        return Ok(());
    }
    let reason = match flags.int("distributed-tracing-sampling-rate") {
        ..0 => "tracing sampling rate must be positive",
        0..=SAMPLING_RATE_MAX => return Ok(()),
        _ => "tracing sampling rate must be less than 1000000",
    };
    refuse(format!("distributed tracing configurition is not valid: ({reason})"))
}

fn check_features(flags: &Flags) -> Result<(), Invalid> {
    let gates = flags.gates();
    let checkpoint = gates.is_on("LeaseCheckpoint");
    let persist = gates.is_on("LeaseCheckpointPersist");
    if checkpoint && !persist {
        log::warn!(
            "Detected that checkpointing is enabled without persistence. Consider enabling feature gate \
             LeaseCheckpointPersist"
        );
    }
    if persist && !checkpoint {
        return refuse(
            "enabling feature gate LeaseCheckpointPersist requires enabling feature gate LeaseCheckpoint",
        );
    }

    let check_time = flags.duration("compact-hash-check-time");
    if check_time.0 <= 0 {
        return refuse(format!("--compact-hash-check-time must be >0 (set to {check_time})"));
    }
    Ok(())
}

/// Refuses intervals below [`INTERVAL_MIN`], with which a periodic check would run without pause. Zero is accepted
/// here, because it disables a check.
fn check_intervals(flags: &Flags) -> Result<(), Invalid> {
    for flag in [
        "compact-hash-check-time",
        "corrupt-check-time",
        "downgrade-check-time",
        "quorate-hash-check-interval",
        "quorate-reclaim",
        "quorate-scrub-interval",
    ] {
        let given = flags.duration(flag);
        let is_used = flag != "compact-hash-check-time" || flags.gates().is_on("CompactHashCheck");
        if is_used && given.0 != 0 && given < INTERVAL_MIN {
            return refuse(format!("--{flag} must be at least {INTERVAL_MIN} (set to {given})"));
        }
    }
    Ok(())
}

fn check_stop_reservation(flags: &Flags) -> Result<(), Invalid> {
    let wait = flags.duration("quorate-stop-wait");
    if wait.0 < 0 {
        return refuse(format!("--quorate-stop-wait must not be negative (set to {wait})"));
    }

    let given = flags.duration("quorate-stop-reservation");
    if given < INTERVAL_MIN {
        return refuse(format!(
            "--quorate-stop-reservation must be at least {INTERVAL_MIN} (set to {given})"
        ));
    }
    Ok(())
}

/// Returns the etcd release that this member reports: the one that it implements, or an older one chosen with
/// `--quorate-cluster-version-max` to allow a rollback.
fn release(flags: &Flags) -> Result<Version, Invalid> {
    let given = flags.text("quorate-cluster-version-max");
    if given.is_empty() || given == SERVER.short() {
        return Ok(SERVER);
    }

    let known = CAPPED.iter().find(|release| release.short() == given);
    known.copied().ok_or_else(|| {
        Invalid::Flag(format!(
            "--quorate-cluster-version-max must be one of: 3.4, 3.5, 3.6, 3.7 (set to {})",
            quote(given)
        ))
    })
}
