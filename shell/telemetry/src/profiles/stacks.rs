//! Encodes weighted stacks as a gzipped `perftools.profiles.Profile`. Field numbers follow pprof's `profile.proto`.

use flate2::{Compression, write::GzEncoder};
use prost::Message;
use std::{
    collections::HashMap,
    io::{self, Write},
    ptr,
    time::{Duration, SystemTime},
};

#[derive(Clone, PartialEq, Message)]
struct Profile {
    #[prost(message, repeated, tag = "1")]
    sample_type: Vec<ValueType>,
    #[prost(message, repeated, tag = "2")]
    samples: Vec<Sample>,
    #[prost(message, repeated, tag = "4")]
    locations: Vec<Location>,
    #[prost(message, repeated, tag = "5")]
    functions: Vec<Function>,
    #[prost(string, repeated, tag = "6")]
    strings: Vec<String>,
    #[prost(int64, tag = "9")]
    unix_ns: i64,
    #[prost(int64, tag = "10")]
    duration_ns: i64,
    #[prost(message, optional, tag = "11")]
    period_type: Option<ValueType>,
    #[prost(int64, tag = "12")]
    period: i64,
}

/// The name and unit of a measured value. Here and in the messages below, a string is stored as its index in
/// [`Profile::strings`].
#[derive(Clone, PartialEq, Message)]
struct ValueType {
    #[prost(int64, tag = "1")]
    name: i64,
    #[prost(int64, tag = "2")]
    unit: i64,
}

#[derive(Clone, PartialEq, Message)]
struct Sample {
    /// Innermost frame first.
    #[prost(uint64, repeated, tag = "1")]
    location_ids: Vec<u64>,
    #[prost(int64, repeated, tag = "2")]
    values: Vec<i64>,
}

#[derive(Clone, PartialEq, Message)]
struct Location {
    #[prost(uint64, tag = "1")]
    id: u64,
    #[prost(uint64, tag = "3")]
    address: u64,
    /// The inlined functions, then the function that contains them.
    #[prost(message, repeated, tag = "4")]
    lines: Vec<Line>,
}

#[derive(Clone, PartialEq, Message)]
struct Line {
    #[prost(uint64, tag = "1")]
    function_id: u64,
    #[prost(int64, tag = "2")]
    line: i64,
}

#[derive(Clone, PartialEq, Message)]
struct Function {
    #[prost(uint64, tag = "1")]
    id: u64,
    #[prost(int64, tag = "2")]
    name: i64,
    #[prost(int64, tag = "3")]
    system_name: i64,
    #[prost(int64, tag = "4")]
    file: i64,
}

/// Builds a profile.
#[derive(Default)]
pub struct Stacks {
    profile: Profile,
    strings: HashMap<String, i64>,
    locations: HashMap<usize, u64>,
    functions: HashMap<i64, u64>,
}

impl Stacks {
    /// `kind` and `unit` describe the sample weights.
    pub fn new(kind: &str, unit: &str) -> Stacks {
        let mut stacks = Stacks::default();
        // The format requires string 0 to be empty.
        stacks.string("");
        let what = ValueType { name: stacks.string(kind), unit: stacks.string(unit) };
        stacks.profile.sample_type.push(what.clone());
        stacks.profile.period_type = Some(what);
        stacks
    }

    /// Records how long the sampling ran, and the `period` between two samples in the profile's unit.
    pub fn sampled(&mut self, duration: Duration, period: f64) {
        self.profile.duration_ns = duration.as_nanos() as i64;
        self.profile.period = period as i64;
    }

    /// Adds a stack of call addresses, innermost first.
    pub fn add(&mut self, addresses: impl IntoIterator<Item = usize>, weight: f64) {
        let location_ids = addresses.into_iter().map(|address| self.location(address)).collect();
        self.profile.samples.push(Sample { location_ids, values: vec![weight as i64] });
    }

    pub fn finish(mut self) -> io::Result<Vec<u8>> {
        let since = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default();
        self.profile.unix_ns = since.as_nanos() as i64 - self.profile.duration_ns;
        let mut packed = GzEncoder::new(Vec::new(), Compression::default());
        packed.write_all(&self.profile.encode_to_vec())?;
        packed.finish()
    }

    fn string(&mut self, text: &str) -> i64 {
        if let Some(number) = self.strings.get(text) {
            return *number;
        }
        let number = self.profile.strings.len() as i64;
        self.profile.strings.push(text.to_owned());
        self.strings.insert(text.to_owned(), number);
        number
    }

    fn location(&mut self, address: usize) -> u64 {
        if let Some(id) = self.locations.get(&address) {
            return *id;
        }

        let mut lines = Vec::new();
        backtrace::resolve(ptr::without_provenance_mut(address), |symbol| {
            let Some(name) = symbol.name() else { return };
            let file = symbol.filename().map(|path| path.to_string_lossy().into_owned()).unwrap_or_default();
            let function_id = self.function(&format!("{name:#}"), &name.to_string(), &file);
            lines.push(Line { function_id, line: symbol.lineno().map_or(0, i64::from) });
        });

        // The format reserves the ID 0.
        let id = self.profile.locations.len() as u64 + 1;
        self.profile.locations.push(Location { id, address: address as u64, lines });
        self.locations.insert(address, id);
        id
    }

    fn function(&mut self, name: &str, system_name: &str, file: &str) -> u64 {
        let name = self.string(name);
        if let Some(id) = self.functions.get(&name) {
            return *id;
        }

        let id = self.profile.functions.len() as u64 + 1;
        let system_name = self.string(system_name);
        let file = self.string(file);
        self.profile.functions.push(Function { id, name, system_name, file });
        self.functions.insert(name, id);
        id
    }
}
