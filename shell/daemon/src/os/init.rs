//! Sends systemd's readiness, watchdog and stop notifications as datagrams to `NOTIFY_SOCKET`.
//!
//! Sending never blocks. If the socket is full, readiness and watchdog notifications are retried in a later turn. A
//! missing listener does not stop the member.

use notation::os_error;
use std::{
    env,
    io::{self, ErrorKind},
    os::{
        linux::net::SocketAddrExt,
        unix::net::{SocketAddr, UnixDatagram},
    },
    sync::mpsc::{self, RecvTimeoutError},
    thread,
    time::Duration,
};
use units::Time;

const READY: &[u8] = b"READY=1";
const STOPPING: &[u8] = b"STOPPING=1";
const WATCHDOG: &[u8] = b"WATCHDOG=1";

/// Sends notifications to the init system (systemd).
#[derive(Debug)]
pub struct Init {
    /// `NOTIFY_SOCKET`: a path, or `@` followed by a name in the abstract namespace.
    socket: Option<String>,
    /// True while `READY=1` still has to be sent.
    ready_pending: bool,
    is_waiting: bool,
    /// Time between two watchdog notifications; `None` if the watchdog is disabled.
    watchdog_interval_ms: Option<u64>,
    watchdog_due_at: Time,
}

impl Init {
    pub fn from_environment() -> Init {
        let variable = |name| env::var(name).ok().filter(|value| !value.is_empty());
        let socket = variable("NOTIFY_SOCKET");

        // With another process's ID in `WATCHDOG_PID`, the variables were only inherited.
        let is_own = variable("WATCHDOG_PID").is_none_or(|id| id == std::process::id().to_string());
        let timeout_us = if is_own && socket.is_some() { variable("WATCHDOG_USEC") } else { None };

        Init {
            socket,
            ready_pending: false,
            is_waiting: false,
            watchdog_interval_ms: timeout_us.and_then(|us| half_in_ms(&us)),
            watchdog_due_at: Time::ZERO,
        }
    }

    /// Sends watchdog notifications from a thread until the returned value is dropped. A repair starts the member again
    /// in the same process, for which the watchdog already runs, and that start may wait for other members.
    pub fn keep_alive(self) -> io::Result<mpsc::Sender<()>> {
        let (guard, end) = mpsc::channel();
        if let Some(every_ms) = self.watchdog_interval_ms {
            let notify = move || loop {
                // The next notification makes up for one that fails.
                _ = self.notify(WATCHDOG);
                if end.recv_timeout(Duration::from_millis(every_ms.max(1))) != Err(RecvTimeoutError::Timeout)
                {
                    return;
                }
            };
            thread::Builder::new()
                .name("watchdog".into())
                .spawn(notify)
                .map_err(notation::os_context("start thread watchdog"))?;
        }
        Ok(guard)
    }

    /// Reports that the member serves clients.
    pub fn serving(&mut self) {
        log::info!("notifying init daemon");
        self.ready_pending = true;
        self.notify_ready();
    }

    /// Reports, once, that the start is complete although the host still waits for a cluster.
    pub fn waiting(&mut self) {
        if !self.is_waiting {
            self.is_waiting = true;
            self.serving();
        }
    }

    pub fn stopping(&mut self) {
        if let Err(error) = self.notify(STOPPING) {
            log::debug!(error:% = error; "failed to notify systemd of the stop");
        }
    }

    /// Sets the line that `systemctl status` shows. An empty text removes it.
    pub fn status(&self, text: &str) {
        // A line break would begin another notification.
        if let Err(error) = self.notify(format!("STATUS={}", text.replace(char::is_control, " ")).as_bytes())
        {
            log::debug!(error:% = error; "failed to notify systemd of the status");
        }
    }

    /// Sends the notifications that are due. Once the member has started, only the main loop calls this, so that the
    /// watchdog detects a stalled loop.
    pub fn turn(&mut self, now: Time) {
        if self.ready_pending {
            self.notify_ready();
        }

        if let Some(every_ms) = self.watchdog_interval_ms
            && now >= self.watchdog_due_at
            && !matches!(self.notify(WATCHDOG), Err(NotifyError::WouldBlock))
        {
            self.watchdog_due_at = now + every_ms;
        }
    }

    /// When the next watchdog notification is due.
    pub fn wake_at(&self) -> Option<Time> {
        self.watchdog_interval_ms.map(|_| self.watchdog_due_at)
    }

    fn notify_ready(&mut self) {
        let result = self.notify(READY);
        self.ready_pending = matches!(result, Err(NotifyError::WouldBlock));
        match result {
            Ok(()) => log::info!("successfully notified init daemon"),
            Err(NotifyError::WouldBlock) => {}
            Err(error) => log::error!(error:% = error; "failed to notify systemd for readiness"),
        }
    }

    fn notify(&self, message: &[u8]) -> Result<(), NotifyError> {
        let Some(socket) = &self.socket else { return Ok(()) };
        send(socket, message).map_err(|error| match error.kind() {
            ErrorKind::WouldBlock => NotifyError::WouldBlock,
            _ => NotifyError::Failed(format!("dial unixgram {socket}: connect: {}", os_error(&error))),
        })
    }
}

#[derive(Debug, thiserror::Error)]
enum NotifyError {
    #[error("nobody reads what was said before")]
    WouldBlock,
    #[error("{0}")]
    Failed(String),
}

fn send(socket: &str, message: &[u8]) -> io::Result<()> {
    let address = match socket.strip_prefix('@') {
        Some(name) => SocketAddr::from_abstract_name(name)?,
        None => SocketAddr::from_pathname(socket)?,
    };
    let from = UnixDatagram::unbound()?;
    from.set_nonblocking(true)?;
    from.send_to_addr(message, &address).map(drop)
}

/// Converts the watchdog timeout to a notification interval. Half the timeout leaves room for delays.
fn half_in_ms(microseconds: &str) -> Option<u64> {
    microseconds.parse::<u64>().ok().filter(|us| *us > 0).map(|us| us / 2000)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn watchdog_interval_is_half_the_timeout() {
        for (text, ms) in [("30000000", Some(15_000)), ("0", None), ("", None), ("soon", None)] {
            assert_eq!(half_in_ms(text), ms, "{text}");
        }
    }

    #[test]
    fn the_watchdog_is_notified_while_a_start_waits() {
        let name = format!("quorate-start-{}", std::process::id());
        let listener = UnixDatagram::bind_addr(&SocketAddr::from_abstract_name(&name).expect("short"));
        let listener = listener.expect("a free name");
        listener.set_read_timeout(Some(Duration::from_secs(60))).expect("a time limit");
        let init = Init {
            socket: Some(format!("@{name}")),
            watchdog_interval_ms: Some(1),
            ..Init::from_environment()
        };
        let _guard = init.keep_alive().expect("a thread");
        for _ in 0..3 {
            let mut buffer = [0; 16];
            let length = listener.recv(&mut buffer).expect("a datagram");
            assert_eq!(&buffer[..length], WATCHDOG);
        }
    }

    #[test]
    fn notifications_are_retried_when_the_socket_is_full() {
        let name = format!("quorate-init-{}", std::process::id());
        let listener = UnixDatagram::bind_addr(&SocketAddr::from_abstract_name(&name).expect("short"));
        let listener = listener.expect("a free name");
        let socket = Some(format!("@{name}"));
        let mut init = Init {
            socket,
            ready_pending: false,
            is_waiting: false,
            watchdog_interval_ms: Some(100),
            watchdog_due_at: Time::ZERO,
        };
        let mut filled = 0;
        while init.notify(b"").is_ok() {
            filled += 1;
        }
        init.serving();
        init.turn(Time(1000));
        assert_eq!((init.ready_pending, init.wake_at()), (true, Some(Time::ZERO)));
        let receive = || {
            let mut buffer = [0; 16];
            let length = listener.recv(&mut buffer).expect("a datagram");
            String::from_utf8(buffer[..length].to_vec()).expect("text")
        };
        for _ in 0..filled {
            receive();
        }
        init.turn(Time(1001));
        assert_eq!((receive(), receive()), ("READY=1".to_string(), "WATCHDOG=1".to_string()));
        assert_eq!((init.ready_pending, init.wake_at()), (false, Some(Time(1101))));
    }
}
