//! The connection of a command that waits for minutes or hours, during which a firewall may forget it or its member may restart.
//!
//! A request is repeated although it may have taken effect. So a caller that changes something must check the cluster's
//! state after a refusal.

use std::{
    cell::{Cell, RefCell},
    time::{Duration, Instant},
};

use client::{Client, Code, Config, Error, EtcdError, method};
use cobra::complain;

use session::Session;

/// The pause between two polls, and between two attempts of a request.
pub const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// A request is repeated for this long after its first failure, which covers an election or a member's restart.
pub const RETRY_TIMEOUT: Duration = Duration::from_secs(60);

/// Refusals of a membership change that pass. The first lasts until the members have been connected for some seconds. The
/// second lasts until the learner has caught up.
const TRANSIENT_REFUSALS: [EtcdError; 2] = [EtcdError::Unhealthy, EtcdError::LearnerNotReady];

pub struct Connection {
    session: Session,
    client: RefCell<Client>,
    /// True after [`Connection::move_to`]. A successor that is then an endpoint may not have applied its promotion yet.
    has_moved: Cell<bool>,
}

impl Connection {
    #[must_use]
    pub fn new(session: Session, client: Client) -> Connection {
        Connection { session, client: RefCell::new(client), has_moved: Cell::new(false) }
    }

    pub(super) fn session(&self) -> &Session {
        &self.session
    }

    /// The client in use, for a request that is made only once.
    #[must_use]
    pub fn client(&self) -> Client {
        self.client.borrow().clone()
    }

    /// Makes a request, and repeats it after a lost response or a transient refusal.
    ///
    /// # Errors
    /// The cluster refuses for good, or the request still fails after `RETRY_TIMEOUT`.
    pub async fn call<Req, Resp>(
        &self,
        method: &method::Unary<Req, Resp>,
        request: Req,
    ) -> Result<Resp, Error>
    where
        Req: prost::Message + Clone + Default + 'static,
        Resp: prost::Message + Default + 'static,
    {
        let mut first_failure = None;
        let mut lost_responses: usize = 0;
        loop {
            let client = self.client();
            let error = match client.call(method, self.session.call(), request.clone()).await {
                Ok(response) => return Ok(response),
                Err(error) => error,
            };

            let is_refused = TRANSIENT_REFUSALS.iter().any(|refusal| error.is(*refusal))
                || self.has_moved.get() && error.is(EtcdError::NotForLearner);
            let is_lost =
                !is_refused && matches!(error.code(), Some(Code::Unavailable | Code::DeadlineExceeded));
            let is_overdue = first_failure.get_or_insert_with(Instant::now).elapsed() >= RETRY_TIMEOUT;
            if is_overdue || !(is_refused || is_lost) {
                return Err(error);
            }
            tokio::time::sleep(POLL_INTERVAL).await;

            if is_lost {
                if lost_responses == 0 {
                    complain!("Will try again for {} s: {error}", RETRY_TIMEOUT.as_secs());
                }
                lost_responses += 1;
                // A client takes its endpoints in turn, but a new one may begin with the same each time.
                if lost_responses.is_multiple_of(client.endpoints().len()) {
                    self.move_to(client.endpoints().to_vec()).await;
                }
            }
        }
    }

    /// Opens new connections to `endpoints`. Returns false, and keeps the old ones, if the login fails.
    pub(super) async fn move_to(&self, endpoints: Vec<String>) -> bool {
        let connected = Client::connect(Config { endpoints, ..self.session.config.clone() }).await;
        self.has_moved.set(true);
        connected.map(|client| self.client.replace(client)).is_ok()
    }
}
