//! Draws a [`Load`].

use messages::top::ClientName;
use notation::si_size;
use terminal::{
    Align::{Left, Right},
    Colour, Columns, Palette, Raw, grouped, line, name,
};

use crate::load::{Load, Named, Rates, SlowCall};

pub fn draw(load: &Load, palette: Palette) -> String {
    let [calls, bytes_in, bytes_out] = cells(load.total);
    let members = load.members.iter().map(name).collect::<Vec<_>>();
    let mut text = format!(
        "{calls} calls/s, {bytes_in}/s in, {bytes_out}/s out, in the last {:.0} s on {}\n\
         Watchers: {} on {} streams. Leases: {}.\n",
        load.seconds,
        members.join(", "),
        grouped(load.watchers as u64),
        grouped(load.watch_streams as u64),
        grouped(load.leases as u64),
    );
    for unseen in &load.unseen {
        text += &palette.paint(
            Colour::Yellow,
            &format!("Not counted: {}: {}", name(&unseen.member), line(&unseen.reason)),
        );
        text += "\n";
    }

    let prefix = |prefix: &Raw| if prefix.0.is_empty() { "(no slash)".into() } else { name(prefix) };
    text += &table("CLIENT", &load.clients, client, palette);
    text += &table("PREFIX", &load.prefixes, prefix, palette);
    text += &table("METHOD", &load.methods, |method| name(method), palette);

    if !load.slowest.is_empty() {
        let headings = [
            ("SLOWEST", Right),
            ("AGO", Right),
            ("MEMBER", Left),
            ("METHOD", Left),
            ("CLIENT", Left),
            ("KEY", Left),
        ];
        text += "\n";
        text += &Columns { headings, rows: load.slowest.iter().map(slow).collect() }.draw(palette);
    }
    text
}

fn table<N>(
    heading: &'static str,
    rows: &[Named<N>],
    show: impl Fn(&N) -> String,
    palette: Palette,
) -> String {
    let row = |row: &Named<N>| {
        let [calls, bytes_in, bytes_out] = cells(row.rates);
        [calls, bytes_in, bytes_out, row.name.as_ref().map_or("(all others)".into(), &show)]
    };
    let headings = [("CALLS/S", Right), ("IN/S", Right), ("OUT/S", Right), (heading, Left)];
    if rows.is_empty() {
        String::new()
    } else {
        format!("\n{}", Columns { headings, rows: rows.iter().map(row).collect() }.draw(palette))
    }
}

fn cells(rates: Rates) -> [String; 3] {
    let calls = rates.calls_per_second;
    let calls = if calls < 100.0 { format!("{calls:.1}") } else { grouped(calls.round() as u64) };
    [
        calls,
        si_size(rates.bytes_in_per_second.round() as u64),
        si_size(rates.bytes_out_per_second.round() as u64),
    ]
}

/// Names a client, escaped.
#[must_use]
pub fn client(client: &ClientName) -> String {
    let address = client.address.map_or("(socket)".into(), |address| address.to_string());
    client
        .user
        .as_ref()
        .filter(|user| !user.is_empty())
        .map_or(address.clone(), |user| format!("{} at {address}", name(user)))
}

fn slow(call: &SlowCall) -> [String; 6] {
    let took = format!("{} ms", grouped(call.took_ms));
    let ago = format!("{} s", call.age_ms / 1000);
    let key = if call.key.0.is_empty() { String::new() } else { name(&call.key) };
    [took, ago, name(&call.member), name(&call.method), client(&call.client), key]
}
