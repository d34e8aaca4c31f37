//! The `logins` load: many users authenticate at once. Each first login costs a deliberately slow password hash.

use crate::driver::{self, Driver, Request};
use crate::process::Target;
use crate::request::path;
use crate::subject::Subject;
use prost::Message;
use proto::etcdserverpb as pb;
use std::io;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::{Duration, Instant};

const ROOT: &str = "root";
/// The longest that one call of [`Driver::turn`] waits for network events.
const TURN: Duration = Duration::from_millis(10);
/// Calls in flight while the users are created.
const USER_ADD_CLIENTS: usize = 8;

/// Creates `users` users and enables authentication. Returns a target that carries root's token.
pub fn enable(server: &Subject, users: u32) -> io::Result<Target> {
    let mut target = server.target();
    let mut driver = Driver::connect(&target, 1)?;
    let root = pb::AuthUserAddRequest { name: ROOT.into(), password: ROOT.into(), ..Default::default() };
    call(&mut driver, path::USER_ADD, &root)?;
    call(&mut driver, path::ROLE_ADD, &pb::AuthRoleAddRequest { name: ROOT.into() })?;
    let grant = pb::AuthUserGrantRoleRequest { user: ROOT.into(), role: ROOT.into() };
    call(&mut driver, path::USER_GRANT_ROLE, &grant)?;
    let mut names = (0..users).map(user);
    driver::complete(&mut driver, USER_ADD_CLIENTS, u64::from(users), &mut |body| {
        let name = names.next().expect("one call for each");
        let request = pb::AuthUserAddRequest { password: name.clone(), name, ..Default::default() };
        encode(path::USER_ADD, &request, body)
    })?;
    call(&mut driver, path::AUTH_ENABLE, &pb::AuthEnableRequest {})?;
    driver.connections[0].call_with_response(path::AUTHENTICATE, &login(ROOT).encode_to_vec(), 0);
    while target.token.is_none() {
        driver.turn(TURN, &mut |_, body| {
            target.token = pb::AuthenticateResponse::decode(body).ok().map(|response| response.token);
        })?;
    }
    Ok(target)
}

/// Logs all users in repeatedly, each on its own connection, until `stop` is set. Returns the logins per second.
pub fn storm(target: &Target, users: u32, stop: &AtomicBool) -> io::Result<f64> {
    let anonymous = Target { token: None, ..target.clone() };
    let mut driver = Driver::connect(&anonymous, users as usize)?;
    let requests: Vec<Vec<u8>> = (0..users).map(|n| login(&user(n)).encode_to_vec()).collect();
    for (connection, (request, tag)) in driver.connections.iter_mut().zip(requests.iter().zip(0..)) {
        connection.call(path::AUTHENTICATE, request, tag);
    }
    let start_time = Instant::now();
    let mut logins = 0;
    while !stop.load(Relaxed) {
        driver.turn(TURN, &mut |_, _| {})?;
        for (connection, done) in std::mem::take(&mut driver.done) {
            if !done.ok {
                return Err(io::Error::other("a login failed"));
            }
            logins += 1;
            driver.connections[connection].call(path::AUTHENTICATE, &requests[connection], done.tag);
        }
    }
    Ok(f64::from(logins) / start_time.elapsed().as_secs_f64())
}

fn user(number: u32) -> String {
    format!("user-{number}")
}

/// Builds a user's login request. Each user's password equals the user name.
pub fn login(name: &str) -> pb::AuthenticateRequest {
    pb::AuthenticateRequest { name: name.into(), password: name.into() }
}

fn call(driver: &mut Driver, path: usize, request: &impl Message) -> io::Result<()> {
    driver::complete(driver, 1, 1, &mut |body| encode(path, request, body))
}

fn encode(path: usize, request: &impl Message, body: &mut Vec<u8>) -> Request {
    request.encode(body).expect("a Vec takes everything");
    Request { path, response_bytes_min: 1 }
}
