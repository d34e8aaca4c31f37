//! Compensates for the intended differences from Go etcd (`docs/differences.md`) that random requests run into.
//!
//! Each adjustment applies to only one of the two compared servers, and only to the range requests that the difference
//! affects, so that other differences still show.

use crate::schema::Method;
use bytes::Bytes;
use prost_reflect::{DynamicMessage, ReflectMessage, Value, prost::Message};

const ORDER_ASCEND: Value = Value::EnumNumber(1);
const TARGET_VALUE: Value = Value::EnumNumber(4);

/// How the calls of a session are adjusted before two servers are compared.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Allowance {
    None,
    /// For Go etcd: a range request with a sort target but no sort order is changed to ask for ascending order.
    ExplicitOrder,
    /// For Quorate: lease IDs are removed from the responses to keys-only ranges, where Go etcd omits them.
    KeysWithoutLeases,
}

impl Allowance {
    pub fn request(self, request: &mut DynamicMessage) {
        if self != Allowance::ExplicitOrder {
            return;
        }
        if request.has_field_by_name("sort_target") && !request.has_field_by_name("sort_order") {
            request.set_field_by_name("sort_order", ORDER_ASCEND);
        }
        request.fields_mut().flat_map(|(_, value)| messages(value)).for_each(|inner| self.request(inner));
    }

    pub fn response(self, method: &Method, request: &Bytes, response: Bytes) -> Bytes {
        if self == Allowance::KeysWithoutLeases
            && let Ok(mut request) = DynamicMessage::decode(method.request.clone(), request.clone())
            && let Ok(mut response) = DynamicMessage::decode(method.response.clone(), response.clone())
        {
            remove_leases(&mut request, &mut response);
            return response.encode_to_vec().into();
        }
        response
    }
}

fn remove_leases(request: &mut DynamicMessage, response: &mut DynamicMessage) {
    let nested: &[(&str, &str)] = match response.descriptor().name() {
        "RangeResponse" => {
            let by_value = request.get_field_by_name("sort_target").as_deref() == Some(&TARGET_VALUE);
            if request.has_field_by_name("keys_only") && !by_value {
                field(response, "kvs").for_each(|kv| kv.clear_field_by_name("lease"));
            }
            return;
        }
        "RangeStreamResponse" => {
            return field(response, "range_response").for_each(|range| remove_leases(request, range));
        }
        "TxnResponse" if response.has_field_by_name("succeeded") => &[("success", "responses")],
        "TxnResponse" => &[("failure", "responses")],
        "ResponseOp" => &[("request_range", "response_range"), ("request_txn", "response_txn")],
        _ => return,
    };
    for (requests, responses) in nested {
        for (request, response) in field(request, requests).zip(field(response, responses)) {
            remove_leases(request, response);
        }
    }
}

/// The messages in a singular or repeated field; none if it is not set.
fn field<'a>(message: &'a mut DynamicMessage, name: &'a str) -> impl Iterator<Item = &'a mut DynamicMessage> {
    message.fields_mut().filter(move |(field, _)| field.name() == name).flat_map(|(_, value)| messages(value))
}

fn messages(value: &mut Value) -> impl Iterator<Item = &mut DynamicMessage> {
    let values = match value {
        Value::List(list) => &mut list[..],
        single => std::slice::from_mut(single),
    };
    values.iter_mut().filter_map(Value::as_message_mut)
}
