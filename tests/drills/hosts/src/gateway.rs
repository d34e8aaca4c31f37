//! Calls a member through its JSON gateway.
//!
//! Callers need not encode keys and values: letters and digits are valid Base64 if their number is a multiple of four.

use kit::http::{Connection, Request};
use serde_json::Value;
use std::io;

/// Posts `body` to a path under `/v3/`.
pub fn call(connection: &mut Connection, path: &str, body: &str) -> io::Result<Value> {
    let response = connection.request(Request::from(format!("POST /v3/{path}")).body(body))?;
    if response.status != 200 {
        return Err(io::Error::other(format!("{path}: {}", response.text())));
    }
    Ok(serde_json::from_slice(&response.body)?)
}

/// Reads a 64-bit field, which the gateway writes as a string and omits if it is 0.
pub fn number(field: &Value) -> u64 {
    field.as_str().and_then(|text| text.parse().ok()).unwrap_or(0)
}

pub fn revision(response: &Value) -> u64 {
    number(&response["header"]["revision"])
}
