//! `/debug/pprof/`: CPU and heap profiles in Go's pprof format.
//!
//! [`find`] returns either a response or the kind of profile to collect. A worker thread collects it with [`make`].
//! Profiles specific to Go (goroutines, blocking, traces) return an error that `go tool pprof` displays. The CPU
//! profiler's timer runs only while a profile is collected.

mod collect;
mod stacks;
mod threads;

use call::{
    HttpRequest, HttpResponse,
    http::{NO_SNIFF, declared_text, plain, text_error, with_headers},
};
use notation::path::query_values;
use std::time::Duration;

pub use collect::make;

pub const PREFIX: &str = "/debug/pprof/";

const SECONDS_DEFAULT: u64 = 30;
/// The longest duration of a CPU profile, in seconds. A longer requested duration is reduced to this.
const SECONDS_MAX: u64 = 3600;

const NO_GOROUTINES: &str = "this server has threads, not goroutines: see goroutine?debug=1";
const NO_RUNTIME: &str = "this server has no Go runtime, so there is no such profile; see profile and heap";

const INDEX: &[(&str, &str)] = &[
    ("cmdline", "The command line."),
    ("goroutine?debug=1", "Threads, with the CPU time that each has had."),
    ("heap", "Memory in use, by allocating function."),
    ("profile?seconds=30", "CPU time, by function. The parameter is the sampling duration."),
];

/// A profile that must be collected on a worker thread.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ProfileKind {
    Cpu(Duration),
    Heap,
}

/// An immediate response, or the profile to collect.
#[derive(Debug)]
pub enum Route {
    Response(HttpResponse),
    Profile(ProfileKind),
}

/// Routes a request whose path begins with [`PREFIX`].
pub fn find(request: &HttpRequest, arguments: &[String]) -> Route {
    let number = |name| {
        let value = query_values(&request.query, name).into_iter().next();
        value.and_then(|text| text.parse::<u64>().ok()).filter(|n| *n > 0)
    };

    Route::Response(match request.path.strip_prefix(PREFIX).unwrap_or_default() {
        "" => index(),
        "cmdline" => declared_text(200, arguments.join("\0")),
        // pprof looks up missing symbols here. Our profiles already contain all known symbols.
        "symbol" => declared_text(200, "num_symbols: 0\n".to_owned()),
        "profile" => {
            let seconds = number("seconds").unwrap_or(SECONDS_DEFAULT).min(SECONDS_MAX);
            return Route::Profile(ProfileKind::Cpu(Duration::from_secs(seconds)));
        }
        "heap" => return Route::Profile(ProfileKind::Heap),
        "goroutine" | "threadcreate" if number("debug").is_some() => declared_text(200, threads::list()),
        "goroutine" | "threadcreate" => refusal(501, NO_GOROUTINES),
        "allocs" | "block" | "mutex" | "trace" => refusal(501, NO_RUNTIME),
        _ => refusal(404, "Unknown profile"),
    })
}

fn index() -> HttpResponse {
    let row = |(name, what): &(&str, &str)| format!("<li><a href=\"{name}\">{name}</a>: {what}</li>\n");
    let rows: String = INDEX.iter().map(row).collect();
    let page = format!(
        "<html>\n<head><title>{PREFIX}</title></head>\n<body>\n{PREFIX}\n<ul>\n{rows}</ul>\n</body>\n</html>\n"
    );
    let (header, value) = NO_SNIFF;
    with_headers(plain(200, "text/html; charset=utf-8", page), vec![(header, value.to_owned())])
}

/// An error response with the header that makes pprof display its text.
pub fn refusal(status: u16, text: &str) -> HttpResponse {
    with_headers(text_error(status, text), vec![("X-Go-Pprof", "1".to_owned())])
}

#[cfg(test)]
mod tests;
