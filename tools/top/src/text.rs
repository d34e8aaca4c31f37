//! Draws a [`Load`] as text. The screen uses the same tables.

use messages::top::{ClientName, Held};
use notation::si_size;
use terminal::{
    Align::{Left, Right},
    Colour, Columns, Palette, Raw, grouped, name,
};

use crate::load::{Holder, Load, Named, Rates, SlowCall};

/// Draws the output for a pipe, or for a single print.
pub fn draw(load: &Load, palette: Palette) -> String {
    let mut text = summary(load);
    for unseen in &load.unseen {
        text += &palette.paint(Colour::Yellow, &format!("Not counted: {}", unseen.text()));
        text += "\n";
    }

    for table in rankings(load).iter().filter(|table| !table.rows.is_empty()) {
        text += "\n";
        text += &table.draw(palette);
    }
    if !load.holders.is_empty() {
        text += "\n";
        text += &holders(load).draw(palette);
    }
    if !load.slowest.is_empty() {
        text += "\n";
        text += &slowest(load).draw(palette);
    }
    text
}

/// The two lines with the totals.
pub fn summary(load: &Load) -> String {
    let [calls, bytes_in, bytes_out] = cells(load.total);
    let members = load.members.iter().map(name).collect::<Vec<_>>();
    format!(
        "{calls} calls/s, {bytes_in}/s in, {bytes_out}/s out, in the last {:.0} s on {}\n\
         Watchers: {} on {} streams. Leases: {}.\n",
        load.seconds,
        members.join(", "),
        grouped(load.watchers as u64),
        grouped(load.watch_streams as u64),
        grouped(load.leases as u64),
    )
}

/// The tables of the clients, the prefixes and the methods.
pub fn rankings(load: &Load) -> [Columns<4>; 3] {
    let prefix = |prefix: &Raw| if prefix.0.is_empty() { "(no slash)".into() } else { name(prefix) };
    [
        ranking("CLIENT", &load.clients, client),
        ranking("PREFIX", &load.prefixes, prefix),
        ranking("METHOD", &load.methods, |method| name(method)),
    ]
}

fn ranking<N>(heading: &'static str, rows: &[Named<N>], show: impl Fn(&N) -> String) -> Columns<4> {
    let row = |row: &Named<N>| {
        let [calls, bytes_in, bytes_out] = cells(row.rates);
        [calls, bytes_in, bytes_out, row.name.as_ref().map_or("(all others)".into(), &show)]
    };
    let headings = [("CALLS/S", Right), ("IN/S", Right), ("OUT/S", Right), (heading, Left)];
    Columns { headings, rows: rows.iter().map(row).collect() }
}

pub fn holders(load: &Load) -> Columns<7> {
    let row = |row: &Holder| {
        let client = row.name.as_ref().map_or("(all others)".into(), client);
        let Held { watchers, streams, leases, tokens, connections } = row.held;
        let [watchers, streams, leases, tokens, connections] =
            [watchers, streams, leases, tokens, connections].map(|count| grouped(count as u64));
        [watchers, streams, leases, tokens, connections, rate(row.refused_per_second), client]
    };
    let headings = ["WATCHERS", "STREAMS", "EMPTY LEASES", "TOKENS", "CONNECTIONS", "REFUSED/S", "CLIENT"]
        .map(|heading| (heading, if heading == "CLIENT" { Left } else { Right }));
    Columns { headings, rows: load.holders.iter().map(row).collect() }
}

pub fn slowest(load: &Load) -> Columns<6> {
    let headings = [
        ("SLOWEST", Right),
        ("AGO", Right),
        ("MEMBER", Left),
        ("METHOD", Left),
        ("CLIENT", Left),
        ("KEY", Left),
    ];
    Columns { headings, rows: load.slowest.iter().map(slow).collect() }
}

fn rate(per_second: f64) -> String {
    if per_second < 100.0 { format!("{per_second:.1}") } else { grouped(per_second.round() as u64) }
}

pub fn cells(rates: Rates) -> [String; 3] {
    [
        rate(rates.calls_per_second),
        si_size(rates.bytes_in_per_second.round() as u64),
        si_size(rates.bytes_out_per_second.round() as u64),
    ]
}

/// Names a client, escaped.
#[must_use]
pub fn client(client: &ClientName) -> String {
    match (client.user.as_ref().filter(|user| !user.is_empty()), client.address) {
        (Some(user), Some(address)) => format!("{} at {address}", name(user)),
        (Some(user), None) => name(user),
        (None, Some(address)) => address.to_string(),
        (None, None) => "(socket)".into(),
    }
}

fn slow(call: &SlowCall) -> [String; 6] {
    let took = format!("{} ms", grouped(call.took_ms));
    let ago = format!("{} s", call.age_ms / 1000);
    let key = if call.key.0.is_empty() { String::new() } else { name(&call.key) };
    [took, ago, name(&call.member), name(&call.method), client(&call.client), key]
}
