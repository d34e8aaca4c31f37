//! The messages, enums and methods of etcd's API, as far as the JSON translation needs to know them.
//!
//! They are read once from the descriptors in `proto`. A general reflection library would do the same, but takes longer
//! to compile than the whole gateway; a test compares this module with such a library.

use prost::Message;
use std::sync::LazyLock;

static SCHEMA: LazyLock<Schema> = LazyLock::new(Schema::load);

/// The value of `LABEL_REPEATED` in protobuf's `descriptor.proto`. The field tags and type numbers in this file come
/// from there too.
const REPEATED: i32 = 3;

#[derive(Message)]
struct FileSet {
    #[prost(message, repeated, tag = "1")]
    files: Vec<File>,
}

#[derive(Message)]
struct File {
    #[prost(string, tag = "2")]
    package: String,
    #[prost(message, repeated, tag = "4")]
    messages: Vec<MessageProto>,
    #[prost(message, repeated, tag = "5")]
    enums: Vec<EnumProto>,
    #[prost(message, repeated, tag = "6")]
    services: Vec<ServiceProto>,
}

#[derive(Message)]
struct MessageProto {
    #[prost(string, tag = "1")]
    name: String,
    #[prost(message, repeated, tag = "2")]
    fields: Vec<FieldProto>,
    #[prost(message, repeated, tag = "3")]
    messages: Vec<MessageProto>,
    #[prost(message, repeated, tag = "4")]
    enums: Vec<EnumProto>,
    #[prost(message, repeated, tag = "8")]
    oneofs: Vec<OneofProto>,
}

#[derive(Message)]
struct FieldProto {
    #[prost(string, tag = "1")]
    name: String,
    #[prost(uint32, tag = "3")]
    number: u32,
    #[prost(int32, tag = "4")]
    label: i32,
    #[prost(int32, tag = "5")]
    type_number: i32,
    #[prost(string, tag = "6")]
    type_name: String,
    #[prost(uint32, optional, tag = "9")]
    oneof: Option<u32>,
    #[prost(string, tag = "10")]
    json_name: String,
}

#[derive(Message)]
struct OneofProto {
    #[prost(string, tag = "1")]
    name: String,
}

#[derive(Message)]
struct EnumProto {
    #[prost(string, tag = "1")]
    name: String,
    #[prost(message, repeated, tag = "2")]
    values: Vec<ValueProto>,
}

#[derive(Message)]
struct ValueProto {
    #[prost(string, tag = "1")]
    name: String,
    #[prost(int32, tag = "2")]
    number: i32,
}

#[derive(Message)]
struct ServiceProto {
    #[prost(string, tag = "1")]
    name: String,
    #[prost(message, repeated, tag = "2")]
    methods: Vec<MethodDescriptor>,
}

#[derive(Message)]
pub(crate) struct MethodDescriptor {
    #[prost(string, tag = "1")]
    name: String,
    #[prost(string, tag = "2")]
    pub request: String,
    #[prost(string, tag = "3")]
    pub response: String,
    #[prost(bool, tag = "5")]
    pub client_stream: bool,
    #[prost(bool, tag = "6")]
    pub server_stream: bool,
}

impl MethodDescriptor {
    pub fn find(service: &str, name: &str) -> Option<&'static MethodDescriptor> {
        let service = SCHEMA.services.iter().find(|known| known.name == service)?;
        service.methods.iter().find(|method| method.name == name)
    }
}

/// An index into the schema's messages.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct MessageDescriptor(usize);

impl MessageDescriptor {
    /// `name` is fully qualified, such as `.mvccpb.KeyValue`.
    pub fn find(name: &str) -> Option<MessageDescriptor> {
        SCHEMA.message(name)
    }

    pub fn field_by_number(self, number: u32) -> Option<&'static FieldDescriptor> {
        SCHEMA.fields[self.0].iter().find(|field| field.number == number)
    }

    pub fn field_by_name(self, name: &str) -> Option<&'static FieldDescriptor> {
        SCHEMA.fields[self.0].iter().find(|field| field.json_name == name || field.name == name)
    }

    pub fn oneof_name(self, index: u32) -> String {
        let message = &SCHEMA.messages[self.0];
        format!("{}.{}", &message.name[1..], message.oneofs[index as usize].name)
    }
}

/// An index into the schema's enums.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct EnumDescriptor(usize);

impl EnumDescriptor {
    pub fn name_of(self, number: i32) -> Option<&'static str> {
        SCHEMA.enums[self.0].values.iter().find(|value| value.number == number).map(|value| &*value.name)
    }

    pub fn number_of(self, name: &str) -> Option<i32> {
        SCHEMA.enums[self.0].values.iter().find(|value| value.name == name).map(|value| value.number)
    }
}

#[derive(Debug)]
pub(crate) struct FieldDescriptor {
    pub name: String,
    pub json_name: String,
    pub number: u32,
    pub kind: Kind,
    pub is_list: bool,
    /// The index of the field's oneof within its message.
    pub oneof: Option<u32>,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Kind {
    Bool,
    Int32,
    Int64,
    Uint32,
    Uint64,
    String,
    Bytes,
    Enum(EnumDescriptor),
    Message(MessageDescriptor),
}

/// All types under their fully qualified names.
#[derive(Default)]
struct Schema {
    messages: Vec<MessageProto>,
    /// The resolved fields of each message.
    fields: Vec<Vec<FieldDescriptor>>,
    enums: Vec<EnumProto>,
    services: Vec<ServiceProto>,
}

impl Schema {
    fn load() -> Schema {
        let mut schema = Schema::default();
        for file in FileSet::decode(proto::DESCRIPTORS).expect("the descriptors are tested").files {
            schema.add(&format!(".{}", file.package), file.messages, file.enums);
            for service in file.services {
                schema
                    .services
                    .push(ServiceProto { name: format!("{}.{}", file.package, service.name), ..service });
            }
        }

        // A field may refer to a type that is declared later, so fields are resolved once all types are known.
        let resolve = |message: &MessageProto| {
            message.fields.iter().filter_map(|field| schema.resolve(field)).collect()
        };
        schema.fields = schema.messages.iter().map(resolve).collect();
        schema
    }

    fn add(&mut self, scope: &str, messages: Vec<MessageProto>, enums: Vec<EnumProto>) {
        for known in enums {
            self.enums.push(EnumProto { name: format!("{scope}.{}", known.name), ..known });
        }

        for mut message in messages {
            message.name = format!("{scope}.{}", message.name);
            self.add(
                &message.name,
                std::mem::take(&mut message.messages),
                std::mem::take(&mut message.enums),
            );
            self.messages.push(message);
        }
    }

    fn message(&self, name: &str) -> Option<MessageDescriptor> {
        self.messages.iter().position(|message| message.name == name).map(MessageDescriptor)
    }

    /// Returns `None` for a type that the API does not use.
    fn resolve(&self, field: &FieldProto) -> Option<FieldDescriptor> {
        let kind = match field.type_number {
            3 => Kind::Int64,
            4 => Kind::Uint64,
            5 => Kind::Int32,
            8 => Kind::Bool,
            9 => Kind::String,
            11 => Kind::Message(self.message(&field.type_name)?),
            12 => Kind::Bytes,
            13 => Kind::Uint32,
            14 => {
                Kind::Enum(EnumDescriptor(self.enums.iter().position(|known| known.name == field.type_name)?))
            }
            _ => return None,
        };

        Some(FieldDescriptor {
            name: field.name.clone(),
            json_name: field.json_name.clone(),
            number: field.number,
            kind,
            is_list: field.label == REPEATED,
            oneof: field.oneof,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use prost_reflect::{DescriptorPool, Kind as Reflected};

    /// Compares the schema with that of `prost_reflect`. Also checks what the JSON translation relies on: no maps, no
    /// packed numbers, and field numbers below 128.
    #[test]
    fn every_message_of_the_api_is_as_a_reflection_library_reads_it() {
        let pool = DescriptorPool::decode(proto::DESCRIPTORS).unwrap();
        let ours = |message: &prost_reflect::MessageDescriptor| {
            MessageDescriptor::find(&format!(".{}", message.full_name())).unwrap()
        };
        let mut messages = Vec::new();
        let mut seen = std::collections::BTreeSet::new();
        for service in pool.services().filter(|service| service.name() != "Health") {
            messages.extend(service.methods().flat_map(|method| [method.input(), method.output()]));
        }
        while let Some(message) = messages.pop() {
            if !seen.insert(message.full_name().to_owned()) {
                continue;
            }
            for expected in message.fields() {
                let field = ours(&message).field_by_name(expected.json_name()).unwrap();
                assert_eq!((&*field.name, field.number), (expected.name(), expected.number()));
                assert_eq!(field.is_list, expected.is_list(), "{field:?}");
                assert!(!expected.is_map(), "{field:?}");
                assert!(field.number < 128, "{field:?}");
                let oneof = field.oneof.map(|index| ours(&message).oneof_name(index));
                assert_eq!(oneof, expected.containing_oneof().map(|oneof| oneof.full_name().to_owned()));
                match (field.kind, expected.kind()) {
                    (Kind::Message(found), Reflected::Message(inner)) => {
                        assert_eq!(found, ours(&inner));
                        messages.push(inner);
                    }
                    (Kind::Enum(found), Reflected::Enum(known)) => {
                        assert!(
                            known.values().all(|value| found.name_of(value.number()) == Some(value.name()))
                        );
                    }
                    (kind, reflected) => {
                        assert_eq!(format!("{kind:?}").to_lowercase(), format!("{reflected:?}"));
                        assert!(!expected.is_packed(), "{field:?}");
                        assert_eq!(expected.supports_presence(), field.oneof.is_some());
                    }
                }
            }
        }
        assert!(seen.len() > 90, "{}", seen.len());
    }
}
