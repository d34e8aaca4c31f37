//! Collects each profile on its own thread, so that the main loop is not blocked.

use crate::workers::stages::{Done, ResultSender};
use call::{CallId, HttpResponse, http::with_headers};
use std::{
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering::Relaxed},
    },
    thread,
};
use telemetry::profiles::{self, ProfileKind, refusal};

/// Limit on concurrent profiles.
const IN_FLIGHT_MAX: usize = 4;
/// Stack size of a profiling thread. Resolving symbols needs a deep stack in an unoptimized build.
const STACK_BYTES: usize = 8 << 20;

#[derive(Debug)]
pub struct Profiler {
    to_main: ResultSender,
    in_flight: Arc<AtomicUsize>,
}

impl Profiler {
    pub fn new(to_main: ResultSender) -> Profiler {
        Profiler { to_main, in_flight: Arc::default() }
    }

    /// Starts collecting a profile. The response, with `headers` added, reaches the main loop as
    /// [`Done::HttpResponse`].
    pub fn begin(&self, call: CallId, wanted: ProfileKind, headers: Vec<(&'static str, String)>) {
        let to_main = self.to_main.clone();
        let respond = move |response: HttpResponse| {
            to_main.send(Done::HttpResponse { call, response: with_headers(response, headers) });
        };

        if self.in_flight.fetch_add(1, Relaxed) >= IN_FLIGHT_MAX {
            self.in_flight.fetch_sub(1, Relaxed);
            respond(refusal(500, "too many profiles are being made"));
            return;
        }

        let refused = respond.clone();
        let in_flight = self.in_flight.clone();
        let work = move || {
            respond(profiles::make(wanted));
            in_flight.fetch_sub(1, Relaxed);
        };
        let thread = thread::Builder::new().name("profile".into()).stack_size(STACK_BYTES);
        if let Err(error) = thread.spawn(work) {
            self.in_flight.fetch_sub(1, Relaxed);
            refused(refusal(500, &format!("no thread for a profile: {error}")));
        }
    }
}
