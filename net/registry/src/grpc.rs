//! gRPC metrics by service, method, type and status code. The method list is fixed, so an update needs no lookup. A
//! series is shown from the start, or once it has counted.

use crate::text::{head, label_text};
use crate::value::{Counter, Histogram, Value};
use call::code;
use proto::method::Rpc;
use std::sync::Arc;

const LABELS: [&str; 3] = ["grpc_method", "grpc_service", "grpc_type"];

/// The metrics of one method.
#[derive(Debug)]
pub struct MethodMetrics {
    service: &'static str,
    method: &'static str,
    kind: &'static str,
    shown_when_used: bool,
    pub started: Counter,
    pub received: Counter,
    pub sent: Counter,
    /// The number of finished calls, by gRPC status code.
    pub handled: [Counter; code::COUNT],
    /// The durations of calls. `None` without `--metrics=extensive`.
    handling: Option<Histogram>,
}

impl MethodMetrics {
    /// Updates the status counters and the duration histogram to match the RPC server's cumulative totals.
    pub fn raise_handled(&self, handled: &[u64], times: &[u64], seconds: f64) {
        for (counter, total) in self.handled.iter().zip(handled) {
            counter.raise(*total);
        }
        if let Some(handling) = &self.handling {
            handling.raise(times, seconds);
        }
    }

    fn shows(&self, counter: &Counter) -> bool {
        !self.shown_when_used || counter.value() > 0
    }

    fn labels(&self) -> String {
        label_text(&LABELS, &[self.method, self.service, self.kind])
    }
}

#[derive(Debug)]
pub struct GrpcMetrics {
    /// Sorted by method, service and type, which is the output order.
    methods: Vec<Arc<MethodMetrics>>,
}

impl GrpcMetrics {
    /// With `bounds`, each method also has a histogram of its durations.
    pub fn new(bounds: Option<Arc<[f64]>>, is_shown_when_used: fn(Rpc) -> bool) -> GrpcMetrics {
        let method = |rpc: &Rpc| {
            Arc::new(MethodMetrics {
                service: rpc.service(),
                method: rpc.name(),
                kind: rpc.kind().label(),
                shown_when_used: is_shown_when_used(*rpc),
                started: Counter::default(),
                received: Counter::default(),
                sent: Counter::default(),
                handled: std::array::from_fn(|_| Counter::default()),
                handling: bounds.as_ref().map(Histogram::new),
            })
        };

        let mut methods: Vec<_> = Rpc::ALL.iter().map(method).collect();
        methods.sort_unstable_by_key(|method| (method.method, method.service, method.kind));
        GrpcMetrics { methods }
    }

    /// Looks up a method by a path such as `/etcdserverpb.KV/Put`. Returns `None` if it has no metrics.
    pub fn method(&self, path: &str) -> Option<Arc<MethodMetrics>> {
        let (service, method) = path.strip_prefix('/')?.split_once('/')?;
        self.methods.iter().find(|known| known.service == service && known.method == method).cloned()
    }

    pub fn texts(&self) -> Vec<(&'static str, String)> {
        let mut texts = vec![
            self.counters("grpc_server_started_total", "Calls begun.", |method| &method.started),
            self.counters("grpc_server_msg_received_total", "Messages received.", |method| &method.received),
            self.counters("grpc_server_msg_sent_total", "Messages sent.", |method| &method.sent),
            self.handled(),
        ];
        texts.extend(self.handling());
        texts
    }

    fn counters(
        &self,
        name: &'static str,
        help: &str,
        pick: impl Fn(&MethodMetrics) -> &Counter,
    ) -> (&'static str, String) {
        let mut out = String::new();
        head(&mut out, name, help, Counter::KIND);
        for method in self.methods.iter().filter(|method| method.shows(pick(method))) {
            pick(method).write(name, &method.labels(), &mut out);
        }
        (name, out)
    }

    fn handled(&self) -> (&'static str, String) {
        const NAME: &str = "grpc_server_handled_total";
        let mut out = String::new();
        head(&mut out, NAME, "Calls ended, by status code.", Counter::KIND);

        let mut codes: Vec<(usize, &str)> = code::GO_NAMES.into_iter().enumerate().collect();
        codes.sort_unstable_by_key(|(_, name)| *name);
        let methods = Vec::from_iter(self.methods.iter().map(|method| (method, method.labels())));
        for (code, code_name) in codes {
            let code_label = label_text(&["grpc_code"], &[code_name]);
            for (method, labels) in methods.iter().filter(|(method, _)| method.shows(&method.handled[code])) {
                method.handled[code].write(NAME, &[&code_label, ",", labels].concat(), &mut out);
            }
        }
        (NAME, out)
    }

    fn handling(&self) -> Option<(&'static str, String)> {
        const NAME: &str = "grpc_server_handling_seconds";
        let mut out = String::new();
        for method in self.methods.iter().filter(|method| method.shows(&method.started)) {
            method.handling.as_ref()?.write(NAME, &method.labels(), &mut out);
        }

        let mut text = String::new();
        head(&mut text, NAME, "Time of a call.", Histogram::KIND);
        Some((NAME, text + &out))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn calls_are_counted_by_method_and_code() {
        let grpc = GrpcMetrics::new(None, |rpc| rpc.service() == "v3lockpb.Lock");
        let put = grpc.method("/etcdserverpb.KV/Put").expect("counted");
        put.started.increment();
        put.raise_handled(&[1, 0, 1], &[], 0.0);
        put.raise_handled(&[1, 0, 1], &[], 0.0);
        assert!(grpc.method("/nothing.Nothing/Put").is_none() && grpc.method("Put").is_none());
        grpc.method("/v3lockpb.Lock/Lock").expect("counted").started.increment();
        let all: String = grpc.texts().into_iter().map(|(_, text)| text).collect();
        let labels = "grpc_method=\"Put\",grpc_service=\"etcdserverpb.KV\",grpc_type=\"unary\"";
        for line in [
            format!("\ngrpc_server_started_total{{{labels}}} 1\n"),
            format!("\ngrpc_server_handled_total{{grpc_code=\"OK\",{labels}}} 1\n"),
            format!("\ngrpc_server_handled_total{{grpc_code=\"Unknown\",{labels}}} 1\n"),
            format!("\ngrpc_server_handled_total{{grpc_code=\"Internal\",{labels}}} 0\n"),
        ] {
            assert!(all.contains(&line), "{line}");
        }
        assert!(!all.contains("handling_seconds"));
        assert_eq!(all.matches("v3lockpb.Lock").count(), 1, "nothing else of it has counted");
    }

    #[test]
    fn extensive_metrics_time_every_call() {
        let grpc = GrpcMetrics::new(Some([0.005, 0.01].into()), |_| false);
        grpc.method("/etcdserverpb.KV/Range").expect("counted").raise_handled(&[], &[0, 1], 0.007);
        let (_, text) = grpc.texts().pop().expect("the histogram is last");
        assert!(text.contains(
            "grpc_server_handling_seconds_bucket{grpc_method=\"Range\",grpc_service=\"etcdserverpb.KV\",\
             grpc_type=\"unary\",le=\"0.01\"} 1\n"
        ));
    }
}
