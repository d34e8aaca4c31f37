//! Draws a [`Load`] on a terminal, where each print replaces the last: with a row for each member, colours and a line of keys.

use terminal::{
    Align::{Left, Right},
    Colour, Columns, Palette, grouped, line, name,
    screen::fit,
};

use crate::{
    load::{Load, Order},
    text::{cells, holders, rankings, slowest, summary},
};

/// A call that took this long is yellow. It is the time from which etcd logs an apply as slow.
const SLOW_MS: u64 = 100;
/// A call that took this long is red. It is etcd's default election timeout.
const VERY_SLOW_MS: u64 = 1000;

#[derive(Clone, Copy, Debug)]
pub struct Screen {
    /// The most rows in each table, except that of the members.
    pub limit: usize,
    pub order: Order,
    /// False if standard input is no keyboard, so that only a signal ends the command.
    pub has_keys: bool,
    pub palette: Palette,
}

impl Screen {
    /// Shortens all tables alike, so that each stays in sight. `size` is the terminal's rows and columns.
    pub fn draw(&self, load: &Load, size: Option<(usize, usize)>) -> String {
        let (rows, columns) = size.unwrap_or((usize::MAX, usize::MAX));
        let mut load = load.clone();
        load.sort(self.order);

        let keys = self.keys();
        let rows_left = rows.saturating_sub(keys.lines().count());
        let longest = [
            load.clients.len(),
            load.prefixes.len(),
            load.methods.len(),
            load.holders.len(),
            load.slowest.len(),
        ];
        let limit_max = self.limit.min(longest.into_iter().max().unwrap_or(0)).min(rows).max(1);

        let mut text = String::new();
        for limit in (1..=limit_max).rev() {
            load.cut(limit);
            text = self.tables(&load);
            if text.lines().count() < rows_left {
                break;
            }
        }
        fit(&(fit(&text, (rows_left, columns)) + &keys), (rows, columns))
    }

    fn keys(&self) -> String {
        let order = match self.order {
            Order::Load => "calls and bytes together",
            Order::Calls => "CALLS/S",
            Order::BytesIn => "IN/S",
            Order::BytesOut => "OUT/S",
        };

        let key = |key| self.palette.paint(Colour::Cyan, key);
        if self.has_keys {
            format!("{} quit   {} change the order (sorted by {order})\n", key("q"), key("s"))
        } else {
            format!("{} quit\n", key("Ctrl-C"))
        }
    }

    fn tables(&self, load: &Load) -> String {
        let mut text = summary(load) + &self.members(load);
        for table in rankings(load).iter().filter(|table| !table.rows.is_empty()) {
            text += &self.paint(table, &[]);
        }

        if !load.holders.is_empty() {
            text += &self.paint(&holders(load), &[]);
        }
        if !load.slowest.is_empty() {
            let colours: Vec<_> = load.slowest.iter().map(|call| warning(call.took_ms)).collect();
            text += &self.paint(&slowest(load), &colours);
        }
        text
    }

    /// The members are sorted by name, so that each keeps its row.
    fn members(&self, load: &Load) -> String {
        let counted = load.shares.iter().map(|share| {
            let [calls, bytes_in, bytes_out] = cells(share.rates);
            let slowest = share.slowest_ms.map_or("-".into(), |ms| format!("{} ms", grouped(ms)));
            let watchers = grouped(share.watchers as u64);
            (
                &share.member,
                [calls, bytes_in, bytes_out, watchers, slowest, name(&share.member)],
                Colour::Green,
            )
        });
        let unseen = load.unseen.iter().map(|unseen| {
            let mut row: [String; 6] = std::array::from_fn(|_| "-".into());
            row[5] = format!("{} is not counted: {}", name(&unseen.member), line(unseen.reason.to_string()));
            (&unseen.member, row, Colour::Red)
        });

        let mut members: Vec<_> = counted.chain(unseen).collect();
        members.sort_by_key(|(member, ..)| *member);
        let (rows, colours): (Vec<_>, Vec<_>) =
            members.into_iter().map(|(_, row, colour)| (row, Some(colour))).unzip();

        let headings = [
            ("CALLS/S", Right),
            ("IN/S", Right),
            ("OUT/S", Right),
            ("WATCHERS", Right),
            ("SLOWEST", Right),
            ("MEMBER", Left),
        ];
        self.paint(&Columns { headings, rows }, &colours)
    }

    /// Draws a table after an empty line. `colours` are those of its first rows.
    fn paint<const N: usize>(&self, table: &Columns<N>, colours: &[Option<Colour>]) -> String {
        let colours =
            [Some(Colour::Cyan)].into_iter().chain(colours.iter().copied()).chain(std::iter::repeat(None));
        let mut text = "\n".to_owned();
        for (row, colour) in table.draw(Palette::default()).lines().zip(colours) {
            text += &colour.map_or_else(|| row.to_owned(), |colour| self.palette.paint(colour, row));
            text += "\n";
        }
        text
    }
}

fn warning(took_ms: u64) -> Option<Colour> {
    match took_ms {
        VERY_SLOW_MS.. => Some(Colour::Red),
        SLOW_MS.. => Some(Colour::Yellow),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use messages::top::{ClientName, Counts, Report, Row, SlowEntry};

    use super::*;
    use session::reports::{Reason, Unseen};

    fn load() -> Load {
        let row = |name: &str, calls, bytes_in, bytes_out| Row {
            name: Some(name.to_owned()),
            counts: Counts { calls, bytes_in, bytes_out, refused: 0 },
        };
        let slow = SlowEntry {
            method: "Put".into(),
            client: ClientName { user: None, address: None },
            key: "\"k\"".into(),
            took_ms: 1200,
            age_ms: 3000,
        };

        let first = Report {
            span_ms: 1000,
            methods: vec![row("Put", 5, 900, 0), row("Status", 9, 0, 10)],
            watchers: 4,
            slowest: vec![slow],
            ..Report::default()
        };
        let third = Report { span_ms: 1000, methods: vec![row("Range", 1, 1, 50_000)], ..Report::default() };
        let unseen = Unseen { member: "m2".into(), reason: Reason::Failed("it says \x1b[2J".into()) };
        Load::sum(vec![("m3".into(), third), ("m1".into(), first)], vec![unseen])
    }

    fn screen() -> Screen {
        Screen { limit: 8, order: Order::Load, has_keys: true, palette: Palette::default() }
    }

    #[test]
    fn each_member_has_a_row_and_the_last_line_names_the_keys() {
        let expected = "\
15.0 calls/s, 901 B/s in, 50 kB/s out, in the last 1 s on m3, m1
Watchers: 4 on 0 streams. Leases: 0.

CALLS/S   IN/S  OUT/S  WATCHERS   SLOWEST  MEMBER
   14.0  900 B   10 B         4  1,200 ms  m1
      -      -      -         -         -  m2 is not counted: it says \\x1b[2J
    1.0    1 B  50 kB         0         -  m3

CALLS/S   IN/S  OUT/S  METHOD
    1.0    1 B  50 kB  Range
    9.0    0 B   10 B  Status
    5.0  900 B    0 B  Put

 SLOWEST  AGO  MEMBER  METHOD  CLIENT    KEY
1,200 ms  3 s  m1      Put     (socket)  k
q quit   s change the order (sorted by calls and bytes together)
";
        assert_eq!(screen().draw(&load(), None), expected);
        assert!(Screen { has_keys: false, ..screen() }.draw(&load(), None).ends_with("\nCtrl-C quit\n"));
    }

    #[test]
    fn a_pipe_gets_neither_the_members_nor_the_keys() {
        let expected = "\
15.0 calls/s, 901 B/s in, 50 kB/s out, in the last 1 s on m3, m1
Watchers: 4 on 0 streams. Leases: 0.
Not counted: m2: it says \\x1b[2J

CALLS/S   IN/S  OUT/S  METHOD
    1.0    1 B  50 kB  Range
    9.0    0 B   10 B  Status
    5.0  900 B    0 B  Put

 SLOWEST  AGO  MEMBER  METHOD  CLIENT    KEY
1,200 ms  3 s  m1      Put     (socket)  k
";
        assert_eq!(crate::text::draw(&load(), Palette::default()), expected);
    }

    #[test]
    fn the_order_decides_which_rows_are_kept() {
        let mut screen = Screen { limit: 1, ..screen() };
        for method in ["Range", "Status", "Put", "Range", "Range"] {
            let text = screen.draw(&load(), None);
            let rows: Vec<_> = text.lines().skip_while(|row| !row.ends_with("METHOD")).collect();
            assert!(rows[1].ends_with(method), "{text}");
            assert!(rows[2].ends_with("(all others)"), "{text}");
            screen.order = screen.order.next();
        }
    }

    #[test]
    fn colours_mark_the_members_and_the_slow_calls() {
        let text = Screen { palette: Palette::COLOURED, ..screen() }.draw(&load(), None);
        for (part, colour) in [
            ("WATCHERS", Colour::Cyan),
            ("1,200 ms  m1", Colour::Green),
            ("m2 is not counted", Colour::Red),
            ("(socket)", Colour::Red),
        ] {
            let row = text.lines().find(|row| row.contains(part)).unwrap();
            assert!(row.starts_with(&format!("\x1b[{}m", colour as u8)), "{row:?}");
        }
    }

    #[test]
    fn the_keys_stay_in_sight_on_a_small_terminal() {
        for rows in 2..20 {
            let text = screen().draw(&load(), Some((rows, 6)));
            assert!(text.lines().count() < rows, "{text}");
            assert!(text.ends_with("q quit\n"), "{text}");
        }
    }
}
