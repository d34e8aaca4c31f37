//! The proxy's own Prometheus metrics. They are global, because a process runs only one proxy.

use notation::prometheus::{head, label_text, sample};
use std::{
    collections::BTreeMap,
    sync::{
        Arc, Mutex, MutexGuard, OnceLock, PoisonError,
        atomic::{AtomicBool, AtomicI64, Ordering::Relaxed},
    },
};
use tonic::Code;

/// The value of a gauge or counter.
#[derive(Debug, Default)]
pub struct Number(AtomicI64);

impl Number {
    pub fn add(&self, count: i64) {
        self.0.fetch_add(count, Relaxed);
    }

    pub fn set(&self, value: usize) {
        self.0.store(i64::try_from(value).unwrap_or(i64::MAX), Relaxed);
    }
}

/// The number of upstream watches saved by sharing.
pub static WATCHERS_COALESCING: Number = Number(AtomicI64::new(0));
/// The number of upstream watch responses saved by sharing.
pub static EVENTS_COALESCING: Number = Number(AtomicI64::new(0));
pub static CACHE_KEYS: Number = Number(AtomicI64::new(0));
pub static CACHE_HITS: Number = Number(AtomicI64::new(0));
pub static CACHE_MISSES: Number = Number(AtomicI64::new(0));

static PROCESS_FAMILIES: OnceLock<fn() -> String> = OnceLock::new();
static CALLS: Mutex<BTreeMap<Method, Arc<Mutex<Calls>>>> = Mutex::new(BTreeMap::new());

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Method {
    /// For example `etcdserverpb.KV/Range`.
    path: String,
    /// The `grpc_type` label, such as `unary` or `bidi_stream`.
    kind: &'static str,
}

#[derive(Debug, Default)]
struct Calls {
    started: u64,
    received: u64,
    sent: u64,
    handled: BTreeMap<String, u64>,
}

/// Records the metrics of one call. If dropped before the call has ended, it counts the call as canceled.
#[derive(Debug)]
pub struct Call {
    calls: Arc<Mutex<Calls>>,
    ended: AtomicBool,
}

impl Call {
    pub fn begin(path: &str, kind: &'static str) -> Call {
        let method = Method { path: path.trim_start_matches('/').to_owned(), kind };
        let calls = Arc::clone(lock(&CALLS).entry(method).or_default());
        let call = Call { calls, ended: AtomicBool::new(false) };
        call.count(|calls| calls.started += 1);
        call
    }

    pub fn received(&self) {
        self.count(|calls| calls.received += 1);
    }

    pub fn sent(&self) {
        self.count(|calls| calls.sent += 1);
    }

    pub fn ended(&self, code: Code) {
        if !self.ended.swap(true, Relaxed) {
            self.count(|calls| *calls.handled.entry(client::code_name(code)).or_default() += 1);
        }
    }

    fn count(&self, change: impl FnOnce(&mut Calls)) {
        change(&mut lock(&self.calls));
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Drop for Call {
    fn drop(&mut self) {
        self.ended(Code::Cancelled);
    }
}

/// Adds the metric families that `render` returns to `/proxy/metrics`. Only the first call has an effect.
pub fn include_metrics(render: fn() -> String) {
    PROCESS_FAMILIES.get_or_init(|| render);
}

/// Renders all metrics in the Prometheus text format.
pub fn text() -> String {
    let mut text = PROCESS_FAMILIES.get().map_or_else(String::new, |render| render());

    let own = [
        ("cache_hits_total", "gauge", "Total number of cache hits", &CACHE_HITS),
        ("cache_keys_total", "gauge", "Total number of keys/ranges cached", &CACHE_KEYS),
        ("cache_misses_total", "gauge", "Total number of cache misses", &CACHE_MISSES),
        ("events_coalescing_total", "counter", "Total number of events coalescing", &EVENTS_COALESCING),
        (
            "watchers_coalescing_total",
            "gauge",
            "Total number of current watchers coalescing",
            &WATCHERS_COALESCING,
        ),
    ];
    for (name, kind, help, number) in own {
        let name = format!("etcd_grpc_proxy_{name}");
        head(&mut text, &name, help, kind);
        sample(&mut text, &name, "", number.0.load(Relaxed));
    }

    let calls = lock(&CALLS);
    if calls.is_empty() {
        return text;
    }

    let name = "grpc_server_handled_total";
    let help = "Total number of RPCs completed on the server, regardless of success or failure.";
    head(&mut text, name, help, "counter");
    for (method, calls) in calls.iter() {
        for (code, count) in &lock(calls).handled {
            let labels = format!("{},{}", label_text(&["grpc_code"], &[code]), method.labels());
            sample(&mut text, name, &labels, count);
        }
    }

    type Column = (&'static str, &'static str, fn(&Calls) -> u64);
    let columns: [Column; 3] = [
        ("msg_received", "Total number of RPC stream messages received on the server.", |calls| {
            calls.received
        }),
        ("msg_sent", "Total number of gRPC stream messages sent by the server.", |calls| calls.sent),
        ("started", "Total number of RPCs started on the server.", |calls| calls.started),
    ];
    for (column, help, count) in columns {
        let name = format!("grpc_server_{column}_total");
        head(&mut text, &name, help, "counter");
        for (method, calls) in calls.iter() {
            sample(&mut text, &name, &method.labels(), count(&lock(calls)));
        }
    }
    text
}

impl Method {
    fn labels(&self) -> String {
        let (service, method) = self.path.split_once('/').unwrap_or((&self.path, ""));
        label_text(&["grpc_method", "grpc_service", "grpc_type"], &[method, service, self.kind])
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn calls_are_counted_by_method_and_end() {
        let call = Call::begin("/test.Service/Method", "unary");
        call.received();
        call.ended(Code::Cancelled);
        let labels = "grpc_method=\"Method\",grpc_service=\"test.Service\",grpc_type=\"unary\"";
        let text = text();
        for line in [
            format!("grpc_server_handled_total{{grpc_code=\"Canceled\",{labels}}} 1"),
            format!("grpc_server_started_total{{{labels}}} 1"),
            format!("grpc_server_msg_received_total{{{labels}}} 1"),
            format!("grpc_server_msg_sent_total{{{labels}}} 0"),
            "# TYPE etcd_grpc_proxy_cache_hits_total gauge".to_owned(),
        ] {
            assert!(text.lines().any(|found| found == line), "{line} in\n{text}");
        }
    }
}
