//! Prints responses in the five output formats.
//!
//! Each file implements all formats for one group of responses. An unsupported format is reported only when the
//! response is printed, which is after the call has taken effect.
//!
//! Start at [`Printable`] and [`Printer::show`].

mod alarm;
mod auth;
mod endpoint;
mod fields;
#[cfg(test)]
mod golden;
mod json;
mod kv;
mod lease;
mod member;

pub use auth::{Permissions, RoleAction, RoleList, UserAction, UserRead};
pub use endpoint::{EndpointHash, EndpointStatus, Hashes, Health, HealthResults, Statuses};
pub use lease::{Granted, KeptAlive, Leases, Revoked, TimeToLive};
pub use member::{Downgraded, LeaderMoved, MemberChange};

use cobra::complain;
use cobra::exit::{self, Failure, Outcome, write_out};
use cobra::format::Format;
use cobra::table::Table;

/// Options within a format.
#[derive(Debug, Clone, Copy, Default)]
pub struct Style {
    /// Prints keys, values and IDs in hexadecimal (`--hex`).
    pub hex: bool,
    /// Omits the keys in the simple format (`--print-value-only`).
    pub value_only: bool,
}

/// Why a response has no protobuf form.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum NoProtobuf {
    /// Reported with the usual error for an unsupported format.
    Unsupported,
    /// The response's type in Go is not a protobuf message, so Go's etcdctl fails to marshal it. The string is the name
    /// of that type, for the error message.
    NotAMessage(&'static str),
}

/// A printable response. By default, the fields, protobuf and table formats are unsupported.
pub trait Printable {
    fn simple(&self, out: &mut Vec<u8>, style: Style);

    /// Lines of the simple format that go to standard error.
    fn simple_errors(&self) -> Vec<String> {
        Vec::new()
    }

    fn fields(&self, _style: Style) -> Option<Vec<u8>> {
        None
    }

    fn json(&self, out: &mut Vec<u8>, style: Style);

    /// # Errors
    /// The response has no protobuf form.
    fn protobuf(&self) -> Result<Vec<u8>, NoProtobuf> {
        Err(NoProtobuf::Unsupported)
    }

    fn table(&self) -> Option<Table> {
        None
    }
}

/// Prints in the chosen format on standard output.
#[derive(Debug, Clone, Copy)]
pub struct Printer {
    pub format: Format,
    pub style: Style,
}

impl Printer {
    pub fn of(session: &session::Session) -> Printer {
        Printer { format: session.format, style: Style { hex: session.hex, value_only: false } }
    }

    /// # Errors
    /// The response does not support the format, or standard output cannot be written.
    pub fn show(&self, response: &dyn Printable) -> Outcome {
        let bytes = self.render(response)?;
        if self.format == Format::Simple {
            for line in response.simple_errors() {
                complain!("{line}");
            }
        }
        write_out(&bytes)
    }

    /// # Errors
    /// The response does not support the format.
    pub fn render(&self, response: &dyn Printable) -> Result<Vec<u8>, Failure> {
        let unsupported = || self.format.unsupported();
        let mut out = Vec::new();
        match self.format {
            Format::Simple => response.simple(&mut out, self.style),
            Format::Fields => out = response.fields(self.style).ok_or_else(unsupported)?,
            Format::Json => {
                response.json(&mut out, self.style);
                out.push(b'\n');
            }
            Format::Protobuf => {
                out = response.protobuf().map_err(|reason| match reason {
                    NoProtobuf::Unsupported => unsupported(),
                    NoProtobuf::NotAMessage(name) => {
                        Failure::new(exit::BAD_FEATURE, format!("marshal unsupported for type {name}"))
                    }
                })?;
            }
            Format::Table => out = response.table().ok_or_else(unsupported)?.draw().into_bytes(),
        }
        Ok(out)
    }
}
