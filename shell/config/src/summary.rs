//! The two log lines that list the configuration: etcd's settings, and Quorate's own. The first has etcd's fields in etcd's
//! order, because etcd's tests and others search the raw text.

use crate::{Config, Unusable, flags::table, version};
use initial_cluster::InitialMembers;
use notation::GoDuration;

/// Logs the configuration. `initialized` is true if the member has a WAL. Fails if `--initial-cluster` or
/// `--auto-compaction-retention` is invalid.
pub fn log_summary(config: &Config, initialized: bool) -> Result<(), Unusable> {
    let initial = if initialized { None } else { Some(config.cluster.initial_members()?) };
    log_line("starting an etcd server", &fields(config, initial.as_ref())?);
    Ok(())
}

/// Logs Quorate's own settings. They say how a host waits for its cluster, so this comes before that wait.
pub fn log_own_settings(config: &Config) {
    log_line("using Quorate's settings", &own_fields(config));
}

fn log_line(message: &str, fields: &Fields) {
    log::logger().log(
        &log::Record::builder()
            .level(log::Level::Info)
            .target(module_path!())
            .module_path_static(Some(module_path!()))
            .file_static(Some(file!()))
            .line(Some(line!()))
            .key_values(fields)
            .args(format_args!("{message}"))
            .build(),
    );
}

/// The value in force of each of Quorate's own flags.
fn own_fields(config: &Config) -> Fields {
    let mut fields = Fields::default();
    for row in table::flags().filter(|row| row.is_own()) {
        fields.flag(config, row.name, row.name);
    }
    fields
}

/// Builds the log fields in order. They are collected in a list because there are too many for `log::info!`. `initial`
/// is `None` for a member that has a WAL.
fn fields(config: &Config, initial: Option<&InitialMembers>) -> Result<Fields, Unusable> {
    let mut fields = Fields::default();
    process_fields(&mut fields);
    member_fields(&mut fields, config, initial.is_none());
    url_fields(&mut fields, config);
    cluster_fields(&mut fields, config, initial);
    compaction_fields(&mut fields, config)?;
    discovery_fields(&mut fields, config);

    fields.flag(config, "downgrade-check-interval", "downgrade-check-time");
    fields.flag(config, "max-learners", "max-learners");
    fields.text("v2-deprecation", "write-only");
    Ok(fields)
}

fn process_fields(fields: &mut Fields) {
    let cpus = std::thread::available_parallelism().map_or(1, |count| count.get() as u64);
    fields.text("etcd-version", version::ETCD);
    fields.text("git-sha", version::commit());
    fields.text("go-version", version::toolchain());
    fields.text("go-os", version::os());
    fields.text("go-arch", version::arch());
    fields.push("max-cpu-set", Field::Number(cpus as i128));
    fields.push("max-cpu-available", Field::Number(cpus as i128));
}

fn member_fields(fields: &mut Fields, config: &Config, initialized: bool) {
    let member = &config.member;
    fields.push("member-initialized", Field::Bool(initialized));
    fields.text("name", &member.name);
    fields.text("data-dir", member.data_dir.display());
    fields.text("wal-dir", config.flags.text("wal-dir"));
    fields.text("wal-dir-dedicated", config.flags.text("wal-dir"));
    fields.text("member-dir", member.layout().member_dir().display());

    fields.flag(config, "force-new-cluster", "force-new-cluster");
    fields.text("heartbeat-interval", GoDuration::from(config.timing.heartbeat));
    fields.text("election-timeout", GoDuration::from(config.timing.election_timeout()));
    for flag in [
        "initial-election-tick-advance",
        "snapshot-count",
        "max-wals",
        "max-snapshots",
        "snapshot-catchup-entries",
    ] {
        fields.flag(config, flag, flag);
    }
}

fn url_fields(fields: &mut Fields, config: &Config) {
    for (key, urls) in [
        ("initial-advertise-peer-urls", &config.advertise.peer_urls),
        ("listen-peer-urls", &config.listen.peer_urls),
        ("advertise-client-urls", &config.advertise.client_urls),
        ("listen-client-urls", &config.listen.client_urls),
        ("listen-metrics-urls", &config.listen.metrics_urls),
    ] {
        fields.push(key, Field::Texts(urls.iter().map(ToString::to_string).collect()));
    }

    let local = config.advertise.local_address;
    fields.text("local-address", local.map(|address| address.to_string()).unwrap_or_default());
    fields.push("cors", Field::Texts(config.http.cors.iter().cloned().collect()));
    fields.push("host-whitelist", Field::Texts(config.http.host_whitelist.iter().cloned().collect()));
}

fn cluster_fields(fields: &mut Fields, config: &Config, initial: Option<&InitialMembers>) {
    fields.text("initial-cluster", initial.map(ToString::to_string).unwrap_or_default());
    fields.text("initial-cluster-state", config.cluster.state.as_str());
    fields.text("initial-cluster-token", if initial.is_some() { &config.cluster.token } else { "" });

    fields.push("quota-backend-bytes", Field::Number(config.storage.quota_reported.into()));
    for flag in ["max-request-bytes", "max-concurrent-streams", "pre-vote", "feature-gates"] {
        fields.flag(config, flag, flag);
    }

    fields.push("initial-corrupt-check", Field::Bool(false));
    fields.flag(config, "corrupt-check-time-interval", "corrupt-check-time");
    fields.flag(config, "compact-check-time-interval", "compact-hash-check-time");
}

fn compaction_fields(fields: &mut Fields, config: &Config) -> Result<(), Unusable> {
    let retention = config.compaction.retention_duration()?;
    fields.flag(config, "auto-compaction-mode", "auto-compaction-mode");
    fields.text("auto-compaction-retention", retention);
    fields.text("auto-compaction-interval", retention);
    Ok(())
}

fn discovery_fields(fields: &mut Fields, config: &Config) {
    fields.flag(config, "discovery-token", "discovery-token");
    fields.text("discovery-endpoints", config.flags.texts("discovery-endpoints").join(","));
    for flag in [
        "discovery-dial-timeout",
        "discovery-request-timeout",
        "discovery-keepalive-time",
        "discovery-keepalive-timeout",
        "discovery-insecure-transport",
        "discovery-insecure-skip-tls-verify",
        "discovery-cert",
        "discovery-key",
        "discovery-cacert",
        "discovery-user",
    ] {
        fields.flag(config, flag, flag);
    }
}

#[derive(Debug, Default)]
struct Fields {
    pairs: Vec<(&'static str, Field)>,
}

#[derive(Debug)]
enum Field {
    Bool(bool),
    Number(i128),
    Text(String),
    Texts(Vec<String>),
}

impl Fields {
    fn push(&mut self, key: &'static str, field: Field) {
        self.pairs.push((key, field));
    }

    fn text(&mut self, key: &'static str, text: impl ToString) {
        self.push(key, Field::Text(text.to_string()));
    }

    /// Adds the value of `flag` under `key`. Numbers and booleans are logged without quotes.
    fn flag(&mut self, config: &Config, key: &'static str, flag: &str) {
        use crate::flags::{Value, hidden::shown_value};
        self.push(
            key,
            match config.flags.value(flag) {
                Value::Bool(value) => Field::Bool(*value),
                Value::Int(value) => Field::Number((*value).into()),
                Value::Uint(value) => Field::Number((*value).into()),
                Value::Duration(value) => Field::Text(value.to_string()),
                Value::Text(value) => Field::Text(shown_value(flag, value)),
                Value::Texts(values) => Field::Texts(values.clone()),
                Value::Urls(urls) => Field::Texts(urls.iter().map(ToString::to_string).collect()),
                Value::Gates(gates) => Field::Text(gates.to_string()),
                Value::Ignored => Field::Text(String::new()),
            },
        );
    }
}

impl log::kv::Source for Fields {
    fn visit<'kvs>(&'kvs self, visitor: &mut dyn log::kv::VisitSource<'kvs>) -> Result<(), log::kv::Error> {
        use log::kv::{Key, Value};
        for (key, field) in &self.pairs {
            let value = match field {
                Field::Bool(value) => Value::from(*value),
                Field::Number(value) => Value::from(*value),
                Field::Text(text) => Value::from(text.as_str()),
                Field::Texts(texts) => Value::from_serde(texts),
            };
            visitor.visit_pair(Key::from_str(key), value)?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The fields that etcd 3.7.4 logs for the flags of the test below, without those that describe the process. Its default for
    /// `cors` is `*`.
    const ORACLE: &str = r#""member-initialized":false,"name":"default","data-dir":"x","wal-dir":"","wal-dir-dedicated":"","member-dir":"x/member","force-new-cluster":false,"heartbeat-interval":"100ms","election-timeout":"1s","initial-election-tick-advance":true,"snapshot-count":10000,"max-wals":5,"max-snapshots":5,"snapshot-catchup-entries":5000,"initial-advertise-peer-urls":["http://127.0.0.1:21201"],"listen-peer-urls":["http://127.0.0.1:21201"],"advertise-client-urls":["http://127.0.0.1:21200"],"listen-client-urls":["http://127.0.0.1:21200"],"listen-metrics-urls":[],"local-address":"","cors":[],"host-whitelist":["*"],"initial-cluster":"default=http://127.0.0.1:21201","initial-cluster-state":"new","initial-cluster-token":"etcd-cluster","quota-backend-bytes":2147483648,"max-request-bytes":1572864,"max-concurrent-streams":4294967295,"pre-vote":true,"feature-gates":"","initial-corrupt-check":false,"corrupt-check-time-interval":"0s","compact-check-time-interval":"1m0s","auto-compaction-mode":"periodic","auto-compaction-retention":"0s","auto-compaction-interval":"0s","discovery-token":"","discovery-endpoints":"","discovery-dial-timeout":"2s","discovery-request-timeout":"5s","discovery-keepalive-time":"2s","discovery-keepalive-timeout":"6s","discovery-insecure-transport":true,"discovery-insecure-skip-tls-verify":false,"discovery-cert":"","discovery-key":"","discovery-cacert":"","discovery-user":"","downgrade-check-interval":"5s","max-learners":1,"v2-deprecation":"write-only"}"#;

    #[test]
    fn the_fields_are_etcds_in_name_order_and_form() {
        let line = "--data-dir x --listen-client-urls http://127.0.0.1:21200 --advertise-client-urls \
                    http://127.0.0.1:21200 --listen-peer-urls http://127.0.0.1:21201 --initial-advertise-peer-urls \
                    http://127.0.0.1:21201 --initial-cluster default=http://127.0.0.1:21201";
        let config = crate::testing::config(line);
        let initial = config.cluster.initial_members().expect("valid");
        let fields = fields(&config, Some(&initial)).expect("valid");
        let text = zap::fields_text(&fields);
        let (own, rest) = text.split_once("\"member-initialized\"").expect("the member follows the process");
        assert!(own.starts_with("{\"etcd-version\":\"3.7.5\",\"git-sha\":\""), "{own}");
        assert_eq!(format!("\"member-initialized\"{rest}"), ORACLE);
    }

    #[test]
    fn our_own_settings_are_listed_as_they_are_in_force_and_without_a_secret() {
        let line = "--quorate-reclaim 7m --quorate-client-memory-bytes 512 --initial-cluster-state auto \
                    --quorate-cluster-size 3 --quorate-peers-command TOKEN=hunter2;hosts";
        let text = zap::fields_text(&own_fields(&crate::testing::config(line)));
        for field in [
            r#""quorate-reclaim":"7m0s""#,
            r#""quorate-client-memory-bytes":0"#,
            r#""quorate-repair":true"#,
            r#""quorate-peers-command":"<hidden>""#,
        ] {
            assert!(text.contains(field), "{field}: {text}");
        }

        let arguments: Vec<String> = line.split_whitespace().map(Into::into).collect();
        assert!(!crate::flags::hidden::shown_arguments(&arguments).concat().contains("hunter2"));
    }
}
