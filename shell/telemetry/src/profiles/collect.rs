//! Collects CPU and heap profiles.
//!
//! A signal samples the stack at fixed intervals of CPU time; interrupted system calls resume or are retried. Symbols
//! are resolved afterwards, which takes seconds in an unoptimized build.

use super::{ProfileKind, refusal, stacks::Stacks};
use call::{
    HttpResponse,
    http::{NO_SNIFF, plain, with_headers},
};
use std::{collections::HashMap, ptr, time::Duration};

const SAMPLE_NS: f64 = sampler::CPU_SAMPLE_PERIOD.as_nanos() as f64;

/// The number of innermost frames that are searched for allocator functions.
const ALLOCATOR_DEPTH_MAX: usize = 12;

/// Blocks until the profile is complete.
pub fn make(wanted: ProfileKind) -> HttpResponse {
    match wanted {
        ProfileKind::Cpu(time) => match cpu(time) {
            Ok(profile) => packed("profile", profile),
            Err(error) => refusal(500, &format!("Could not enable CPU profiling: {error}")),
        },
        ProfileKind::Heap => match memory() {
            Ok(profile) => packed("heap", profile),
            Err(error) => refusal(500, &format!("Could not profile memory: {error}")),
        },
    }
}

/// Builds the response that offers a gzipped profile as a download named `name`.
fn packed(name: &str, profile: Vec<u8>) -> HttpResponse {
    let disposition = format!("attachment; filename=\"{name}\"");
    let (header, value) = NO_SNIFF;
    let added = vec![("Content-Disposition", disposition), (header, value.to_owned())];
    let response = plain(200, "application/octet-stream", String::new());
    with_headers(HttpResponse { body: profile.into(), ..response }, added)
}

fn cpu(time: Duration) -> Result<Vec<u8>, String> {
    let stacks = sampler::sample_cpu(time).map_err(|e| e.to_string())?;
    let mut profile = Stacks::new("cpu", "nanoseconds");
    profile.sampled(time, SAMPLE_NS);
    for (stack, count) in stacks {
        profile.add(calls(stack.into_iter(), 1), count as f64 * SAMPLE_NS);
    }
    profile.finish().map_err(|e| e.to_string())
}

fn memory() -> Result<Vec<u8>, String> {
    let mut profile = Stacks::new("inuse_space", "bytes");
    let mut known = HashMap::new();
    for allocator::Sample { stack, bytes } in allocator::live_samples() {
        // Skip the allocator's frames, to attribute the sample to its caller.
        let allocates = |address: &usize| *known.entry(*address).or_insert_with(|| is_allocator(*address));
        let within = stack.iter().take(ALLOCATOR_DEPTH_MAX).map(allocates).collect::<Vec<_>>();
        let asked = within.iter().rposition(|allocates| *allocates).map_or(0, |at| at + 1);
        profile.add(calls(stack.into_iter().skip(asked), 0), bytes as f64);
    }

    profile.finish().map_err(|e| e.to_string())
}

/// Subtracts 1 from each return address, so that it points into the call instruction and resolves to the call's line.
/// The first `exact` addresses are not return addresses and are left unchanged.
fn calls(addresses: impl Iterator<Item = usize>, exact: usize) -> impl Iterator<Item = usize> {
    addresses.enumerate().map(move |(at, address)| address - usize::from(at >= exact))
}

fn is_allocator(address: usize) -> bool {
    const NAMES: [&str; 3] = ["allocator::", "__rust_alloc", "__rust_realloc"];
    let mut found = false;
    backtrace::resolve(ptr::without_provenance_mut(address - 1), |symbol| {
        let name = symbol.name().map(|name| name.to_string()).unwrap_or_default();
        found |= NAMES.iter().any(|part| name.contains(part));
    });
    found
}
