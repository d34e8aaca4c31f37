//! Maps method names to message types, using the `.proto` files and `contract/api-services.tsv`.

use prost_reflect::{DescriptorPool, MessageDescriptor};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

#[derive(Clone, Debug)]
pub struct Method {
    /// For example `/etcdserverpb.KV/Put`.
    pub path: String,
    pub request: MessageDescriptor,
    pub response: MessageDescriptor,
    pub client_stream: bool,
    pub server_stream: bool,
}

/// Methods by short name: `KV/Put`, `Lock/Lock`, `Health/Check`.
#[derive(Debug)]
pub struct Schema {
    methods: BTreeMap<String, Method>,
}

/// Finds the repository from the working directory, because the program may have been built elsewhere.
fn root() -> PathBuf {
    let current = std::env::current_dir().expect("a working directory");
    let root = current.ancestors().find(|directory| directory.join("contract").is_dir());
    root.expect("the working directory is in the repository").to_owned()
}

impl Schema {
    /// Loads the schema. Panics if the table and the `.proto` files disagree.
    pub fn load() -> Schema {
        let protos = root().join("core/proto/proto");
        let files = std::fs::read_dir(&protos)
            .expect("the proto files are there")
            .map(|entry| entry.expect("a readable directory").file_name())
            .filter(|name| Path::new(name).extension().is_some_and(|ext| ext == "proto"));
        let set = protox::compile(files, [&protos]).expect("the proto files compile");
        let pool = DescriptorPool::from_file_descriptor_set(set).expect("they are complete");
        let message =
            |name: &str| pool.get_message_by_name(name).unwrap_or_else(|| panic!("no message {name}"));
        let table =
            std::fs::read_to_string(root().join("contract/api-services.tsv")).expect("the table is there");
        let mut methods = BTreeMap::new();
        for line in table.lines().skip(1) {
            let [_, service, rpc, path, request, response, client, server, ..] =
                line.split('\t').collect::<Vec<_>>()[..]
            else {
                panic!("a short line in api-services.tsv: {line}")
            };
            // Newer versions of the health protocol have a List method, which our `.proto` file may lack.
            if pool.get_message_by_name(request).is_none() {
                assert_eq!(request, "grpc.health.v1.HealthListRequest");
                continue;
            }
            let short = service.rsplit('.').next().expect("a name");
            let method = Method {
                path: path.to_owned(),
                request: message(request),
                response: message(response),
                client_stream: client == "yes",
                server_stream: server == "yes",
            };
            methods.insert(format!("{short}/{rpc}"), method);
        }
        Schema { methods }
    }

    pub fn method(&self, name: &str) -> Option<&Method> {
        self.methods.get(name)
    }
}
