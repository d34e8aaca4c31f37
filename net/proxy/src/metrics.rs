//! The proxy's own Prometheus metrics. They are global, because a process runs only one proxy.

use registry::{
    family::{self, One, Render, counter, gauge},
    grpc::{GrpcMetrics, MethodMetrics},
    value::{Counter, Gauge},
};
use std::sync::{
    Arc, LazyLock, OnceLock,
    atomic::{AtomicBool, Ordering::Relaxed},
};
use tonic::Code;

pub static WATCHERS_COALESCING: LazyLock<One<Gauge>> = LazyLock::new(|| {
    gauge("etcd_grpc_proxy_watchers_coalescing_total", "Upstream watches that sharing saves.")
});
pub static EVENTS_COALESCING: LazyLock<One<Counter>> = LazyLock::new(|| {
    counter("etcd_grpc_proxy_events_coalescing_total", "Upstream watch responses that sharing has saved.")
});
pub static CACHE_KEYS: LazyLock<One<Gauge>> =
    LazyLock::new(|| gauge("etcd_grpc_proxy_cache_keys_total", "Ranges in the cache."));
pub static CACHE_HITS: LazyLock<One<Gauge>> =
    LazyLock::new(|| gauge("etcd_grpc_proxy_cache_hits_total", "Hits of the cache."));
pub static CACHE_MISSES: LazyLock<One<Gauge>> =
    LazyLock::new(|| gauge("etcd_grpc_proxy_cache_misses_total", "Misses of the cache."));

static PROCESS_FAMILIES: OnceLock<fn() -> String> = OnceLock::new();
static CALLS: LazyLock<GrpcMetrics> = LazyLock::new(|| GrpcMetrics::new(None, |_| true));

/// Records the metrics of one call. If dropped before the call has ended, it counts the call as canceled.
#[derive(Debug)]
pub struct Call {
    /// `None` for a method that is not etcd's.
    method: Option<Arc<MethodMetrics>>,
    ended: AtomicBool,
}

impl Call {
    pub fn begin(path: &str) -> Call {
        let call = Call { method: CALLS.method(path), ended: AtomicBool::new(false) };
        call.count(|method| &method.started);
        call
    }

    pub fn received(&self) {
        self.count(|method| &method.received);
    }

    pub fn sent(&self) {
        self.count(|method| &method.sent);
    }

    pub fn ended(&self, code: Code) {
        if !self.ended.swap(true, Relaxed) {
            self.count(|method| &method.handled[code as usize]);
        }
    }

    fn count(&self, pick: impl FnOnce(&MethodMetrics) -> &Counter) {
        if let Some(method) = &self.method {
            pick(method).increment();
        }
    }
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
    let own: [&dyn Render; 5] =
        [&*CACHE_HITS, &*CACHE_KEYS, &*CACHE_MISSES, &*EVENTS_COALESCING, &*WATCHERS_COALESCING];
    text.extend(own.into_iter().map(family::text).chain(CALLS.texts()).map(|(_, text)| text));
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn calls_are_counted_by_method_and_end() {
        let call = Call::begin("/etcdserverpb.Maintenance/Downgrade");
        call.received();
        drop(call);
        let labels =
            "grpc_method=\"Downgrade\",grpc_service=\"etcdserverpb.Maintenance\",grpc_type=\"unary\"";
        let text = text();
        for line in [
            format!("grpc_server_handled_total{{grpc_code=\"Canceled\",{labels}}} 1"),
            format!("grpc_server_started_total{{{labels}}} 1"),
            format!("grpc_server_msg_received_total{{{labels}}} 1"),
            "# TYPE etcd_grpc_proxy_cache_hits_total gauge".to_owned(),
        ] {
            assert!(text.lines().any(|found| found == line), "{line} in\n{text}");
        }
    }
}
