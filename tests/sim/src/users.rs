//! Authentication: the administrator that turns it on and off, and cheap stand-ins for bcrypt and JWT.

use crate::{
    rpc::{CallId, CallResult, Request},
    scene::{Act, Scene},
    schedule::{MS, SECOND},
};
use api::auth::{
    secret::{Secret, SecretResult, TOKEN_LETTERS},
    signed::{Claims, Verify},
};
use base64::{Engine, engine::general_purpose::STANDARD};
use proto::{authpb, etcdserverpb as pb};
use seeded::Rng;
use state::auth::Caller;
use std::collections::VecDeque;

pub const ROOT: &str = "root";
/// A user that may read and write the probes' keys, and its role.
pub const APPLICATION: &str = "application";

/// The lifetime of a token in seconds: etcd's default.
pub const TOKEN_TTL_S: u64 = 300;

fn password(user: &str) -> String {
    format!("password of {user}")
}

pub fn login(user: &str) -> Request {
    Request::Authenticate(pb::AuthenticateRequest { name: user.into(), password: password(user) })
}

pub fn add_user(name: &str) -> Request {
    Request::UserAdd(pb::AuthUserAddRequest {
        name: name.into(),
        password: password(name),
        ..Default::default()
    })
}

/// True for the errors after which clientv3 logs in again.
pub fn is_refused_token(error: &str) -> bool {
    ["invalid auth token", "user name is empty", "revision of auth store is old"]
        .iter()
        .any(|text| error.contains(text))
}

/// Runs a job as the production driver does, at this reading of the wall clock. A password is its own hash.
pub fn run_job(secret: Secret, unix_ms: u64, draw: &mut Rng) -> SecretResult {
    match secret {
        Secret::Hash { password } => SecretResult::Hash(STANDARD.encode(password)),
        Secret::Compare { password, hash } if password.as_bytes() == hash => {
            SecretResult::Match((0..TOKEN_LETTERS).map(|_| char::from(b'a' + draw.below(26) as u8)).collect())
        }
        Secret::Compare { .. } => SecretResult::Mismatch,
        Secret::Sign { user, revision } => {
            let token = format!("{user} {revision} {}", unix_ms / 1000 + TOKEN_TTL_S);
            let claims = read_token(&token).expect("user names have no spaces");
            SecretResult::Token(token, claims)
        }
        Secret::Verify { token } => SecretResult::Verified { claims: read_token(&token), token },
    }
}

/// Reads a token of [`run_job`]: a user, an auth revision and the time of expiry.
fn read_token(token: &str) -> Option<Claims> {
    let mut words = token.split(' ');
    let caller = Caller { name: words.next()?.into(), revision: words.next()?.parse().ok()? };
    Some(Claims { caller, valid_s: 0..words.next()?.parse().ok()? })
}

#[derive(Debug)]
pub struct PlainTokens {
    /// True if the member verifies tokens in jobs.
    pub is_slow: bool,
}

impl Verify for PlainTokens {
    fn verify(&self, token: &str) -> Option<Claims> {
        read_token(token)
    }

    fn is_slow(&self) -> bool {
        self.is_slow
    }
}

/// Sends a list of requests, and repeats each until it has taken effect.
#[derive(Debug, Default)]
pub struct Administrator {
    script: VecDeque<Request>,
    /// The machine that gets the requests.
    slot: usize,
    needs_token: bool,
    current: Option<CallId>,
}

impl Administrator {
    pub fn enable_authentication(&mut self) {
        for name in [ROOT, APPLICATION] {
            self.script.extend([
                add_user(name),
                Request::RoleAdd(pb::AuthRoleAddRequest { name: name.into() }),
                Request::UserGrantRole(pb::AuthUserGrantRoleRequest { user: name.into(), role: name.into() }),
            ]);
        }
        let perm_type = authpb::permission::Type::Readwrite as i32;
        let perm = Some(authpb::Permission { perm_type, key: "p".into(), range_end: "q".into() });
        self.script.extend([
            Request::RoleGrantPermission(pb::AuthRoleGrantPermissionRequest {
                name: APPLICATION.into(),
                perm,
            }),
            Request::AuthEnable(pb::AuthEnableRequest {}),
        ]);
    }

    pub fn disable_authentication(&mut self) {
        self.script.push_back(Request::AuthDisable(pb::AuthDisableRequest {}));
    }

    pub fn send(&mut self, requests: impl IntoIterator<Item = Request>) {
        self.script.extend(requests);
    }

    /// Returns the request that has not taken effect yet, if there is one.
    pub fn pending(&self) -> Option<&Request> {
        self.script.front()
    }

    pub fn wake(&mut self, scene: &mut Scene<'_>) {
        let Some(request) = self.script.front() else { return };
        let request = if self.needs_token { login(ROOT) } else { request.clone() };
        self.current = Some(scene.call(self.slot, request, 2 * SECOND));
    }

    pub fn answered(&mut self, call: CallId, response: &CallResult, scene: &mut Scene<'_>) {
        if self.current.take_if(|current| *current == call).is_none() {
            return;
        }
        match response {
            CallResult::Done(_) if self.needs_token => {
                let pb::AuthenticateResponse { token, .. } = response.message().unwrap_or_default();
                scene.acts.push(Act::LogIn { token, is_root: true });
                self.needs_token = false;
            }
            CallResult::Done(_) => drop(self.script.pop_front()),
            // An earlier attempt has taken effect.
            CallResult::NotDone(why) if why.ends_with("already exists") => drop(self.script.pop_front()),
            CallResult::NotDone(why) if why.ends_with("is not enabled") => self.needs_token = false,
            CallResult::NotDone(why) if is_refused_token(why) => self.needs_token = true,
            CallResult::NotDone(_) | CallResult::Full | CallResult::Lost => {
                self.slot = scene.any_up().unwrap_or(self.slot);
                return scene.wake(200 * MS);
            }
        }
        scene.wake(MS);
    }
}
