//! Metric families: a name, a help text, and either one value or one per label set.

use crate::text::{head, label_text};
use crate::value::{Counter, Gauge, Histogram, Value};
use std::{
    collections::BTreeMap,
    fmt,
    ops::Deref,
    sync::{Arc, Mutex, MutexGuard},
};

/// A family that can be rendered in Prometheus' text format.
pub trait Render {
    fn name(&self) -> &'static str;
    fn help(&self) -> &'static str;
    fn labels(&self) -> &[&'static str];
    /// Appends the `# HELP` and `# TYPE` lines and the samples. Appends nothing if there is no sample.
    fn render(&self, out: &mut String);
}

/// Returns a family's name and its rendered text.
pub fn text(family: &dyn Render) -> (&'static str, String) {
    let mut out = String::new();
    family.render(&mut out);
    (family.name(), out)
}

/// A family without labels, which has a single value.
#[derive(Debug)]
pub struct One<T> {
    name: &'static str,
    help: &'static str,
    value: T,
}

pub fn counter(name: &'static str, help: &'static str) -> One<Counter> {
    One { name, help, value: Counter::new(&()) }
}

pub fn gauge(name: &'static str, help: &'static str) -> One<Gauge> {
    One { name, help, value: Gauge::new(&()) }
}

pub fn histogram(name: &'static str, help: &'static str, bounds: Arc<[f64]>) -> One<Histogram> {
    One { name, help, value: Histogram::new(&bounds) }
}

impl<T> Deref for One<T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.value
    }
}

impl<T: Value> Render for One<T> {
    fn name(&self) -> &'static str {
        self.name
    }

    fn help(&self) -> &'static str {
        self.help
    }

    fn labels(&self) -> &[&'static str] {
        &[]
    }

    fn render(&self, out: &mut String) {
        head(out, self.name, self.help, T::KIND);
        self.value.write(self.name, "", out);
    }
}

/// A family with one value per label set. Frequent callers should keep the `Arc` that [`Labelled::with`] returns, to
/// avoid repeating the lookup.
pub struct Labelled<T: Value, const N: usize> {
    name: &'static str,
    help: &'static str,
    /// The label names, in alphabetical order.
    labels: [&'static str; N],
    shape: T::Shape,
    /// Locked for lookups, insertions and rendering. Updating a value takes no lock.
    values: Mutex<BTreeMap<[String; N], Arc<T>>>,
}

pub fn labelled<T: Value<Shape = ()>, const N: usize>(
    name: &'static str,
    help: &'static str,
    labels: [&'static str; N],
) -> Labelled<T, N> {
    Labelled { name, help, labels, shape: (), values: Mutex::default() }
}

pub fn labelled_histogram<const N: usize>(
    name: &'static str,
    help: &'static str,
    labels: [&'static str; N],
    bounds: Arc<[f64]>,
) -> Labelled<Histogram, N> {
    Labelled { name, help, labels, shape: bounds, values: Mutex::default() }
}

impl<T: Value, const N: usize> Labelled<T, N> {
    /// Returns the value of a label set, creating it if needed. `values` follow the order of the family's labels.
    pub fn with(&self, values: [&str; N]) -> Arc<T> {
        let key = values.map(ToString::to_string);
        self.lock().entry(key).or_insert_with(|| Arc::new(T::new(&self.shape))).clone()
    }

    pub fn clear(&self) {
        self.lock().clear();
    }

    /// Removes the label sets for which `is_gone` is true.
    pub fn remove(&self, is_gone: impl Fn(&[String; N]) -> bool) {
        self.lock().retain(|labels, _| !is_gone(labels));
    }

    pub fn each(&self, act: impl Fn(&T)) {
        for value in self.lock().values() {
            act(value);
        }
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<[String; N], Arc<T>>> {
        self.values.lock().expect("nothing that holds this lock can panic")
    }
}

impl<T: Value, const N: usize> fmt::Debug for Labelled<T, N> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Labelled").field("name", &self.name).finish_non_exhaustive()
    }
}

impl<T: Value, const N: usize> Render for Labelled<T, N> {
    fn name(&self) -> &'static str {
        self.name
    }

    fn help(&self) -> &'static str {
        self.help
    }

    fn labels(&self) -> &[&'static str] {
        &self.labels
    }

    fn render(&self, out: &mut String) {
        let values = self.lock();
        if values.is_empty() {
            return;
        }
        head(out, self.name, self.help, T::KIND);
        for (key, value) in values.iter() {
            value.write(self.name, &label_text(&self.labels, key), out);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn labelled_families_show_what_was_used_in_order() {
        let family: Labelled<Counter, 2> = labelled("x_total", "A \\ and\na line.", ["a", "b"]);
        assert_eq!(text(&family), ("x_total", String::new()));
        family.with(["2", "\"q\"\n\\"]).add(2_000_000);
        family.with(["1", "z"]).increment();
        family.with(["1", "z"]).increment();
        assert_eq!(
            text(&family).1,
            "# HELP x_total A \\\\ and\\na line.\n# TYPE x_total counter\nx_total{a=\"1\",b=\"z\"} 2\n\
             x_total{a=\"2\",b=\"\\\"q\\\"\\n\\\\\"} 2e+06\n"
        );
    }
}
