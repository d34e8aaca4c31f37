//! Reads `golden/verdicts.txt`, whose first lines describe its format.

use base64::{Engine, engine::general_purpose::STANDARD};
use std::{collections::BTreeMap, fs, path::Path};
use tls::{KeyPairFiles, Settings};

pub struct Case {
    pub fields: BTreeMap<&'static str, &'static str>,
    /// The DER blocks of the case's files, by file name: `cert`, `key` or `ca`.
    pub ders: BTreeMap<&'static str, Vec<Vec<u8>>>,
}

pub fn cases() -> Vec<Case> {
    let mut numbered = BTreeMap::new();
    let parse = |text: &'static str| {
        let mut case = Case { fields: BTreeMap::new(), ders: BTreeMap::new() };
        for line in text.lines() {
            match line.split_once(' ').unwrap() {
                ("der", rest) => {
                    let (number, base64) = rest.split_once(' ').unwrap();
                    numbered.insert(number, STANDARD.decode(base64).unwrap());
                }
                (name @ ("cert" | "key" | "ca"), numbers) => {
                    case.ders
                        .insert(name, numbers.split(' ').map(|number| numbered[number].clone()).collect());
                }
                (names, value) => case.fields.extend(names.split(',').map(|name| (name, value))),
            }
        }
        case
    };
    include_str!("../../golden/verdicts.txt").split("\n\n").skip(1).map(parse).collect()
}

impl Case {
    /// Returns the content of the file `cert`, `key`, `ca` or `crl`.
    pub fn file(&self, name: &str) -> Option<Vec<u8>> {
        if let Some(literal) = self.fields.get(format!("{name}-file").as_str()) {
            return Some(notation::unquote(literal.as_bytes()).unwrap());
        }
        let label = if name == "key" { "PRIVATE KEY" } else { "CERTIFICATE" };
        let blocks: Vec<_> = self.ders.get(name)?.iter().map(|der| pem::Pem::new(label, &der[..])).collect();
        Some(pem::encode_many(&blocks).into_bytes())
    }

    /// Writes the files, and returns settings that name them.
    pub fn write(&self, directory: &Path) -> Settings {
        fs::create_dir_all(directory).unwrap();
        let write = |name| {
            fs::write(directory.join(name), self.file(name)?).unwrap();
            Some(directory.join(name))
        };
        let list = |name| self.fields.get(name).map(|value| value.to_string()).into_iter().collect();
        Settings {
            certificate: Some(KeyPairFiles {
                certificate: write("cert").unwrap(),
                key: write("key").unwrap(),
            }),
            ca_file: write("ca"),
            crl_file: write("crl"),
            allowed_names: list("allowed-cn"),
            allowed_hosts: list("allowed-host"),
            server_name: self.fields.get("host").map(|host| host.to_string()),
            ..Settings::default()
        }
    }
}
