//! The settings of a cloud, from its usual variables.
//!
//! Without credentials, `object_store` would ask the cloud's metadata address. That needs an explicit flag here.

use std::{collections::BTreeMap, ffi::OsString, time::Duration};

use local::Agent;
use notation::os_error;
use object_store::{
    BackoffConfig, ObjectStore, RetryConfig,
    aws::{AmazonS3Builder, AmazonS3ConfigKey, Checksum},
    azure::{AzureConfigKey, MicrosoftAzureBuilder},
    gcp::{GoogleCloudStorageBuilder, GoogleConfigKey},
    list::PaginatedListStore,
};

use super::{
    profile,
    transport::{Connector, NamedRegion, TokenFile},
};
use crate::flags::INSTANCE;

/// A request is repeated this often within [`RETRY_TIMEOUT`]. The writer then says so, and goes on trying.
const RETRIES_MAX: usize = 5;
const RETRY_TIMEOUT: Duration = Duration::from_secs(20);

/// A variable holds a credential if its name has one of these parts.
const SECRET_PARTS: [&str; 3] = ["KEY", "SECRET", "TOKEN"];

/// The variables that name the file of a Google key. `object_store` quotes a path that it cannot open.
pub const KEY_FILE_VARIABLES: [&str; 3] =
    ["GOOGLE_APPLICATION_CREDENTIALS", "GOOGLE_SERVICE_ACCOUNT", "GOOGLE_SERVICE_ACCOUNT_PATH"];

/// The variables that this module reads itself.
const OWN_VARIABLES: [&str; 4] = [
    "AWS_CA_BUNDLE",
    "AWS_ENDPOINT_URL_S3",
    "AWS_REQUEST_CHECKSUM_CALCULATION",
    "AWS_USE_DUALSTACK_ENDPOINT",
];

/// The library panics if one of these variables cannot stand in a header.
const HEADER_VARIABLES: [&str; 5] =
    ["AWS_ACCESS_KEY_ID", "AWS_SESSION_TOKEN", "AWS_TOKEN", "AZURE_STORAGE_TOKEN", "GOOGLE_BEARER_TOKEN"];
/// It also panics if one of these is no URL, or no part of one.
const URL_VARIABLES: [&str; 10] = [
    "AWS_ENDPOINT",
    "AWS_ENDPOINT_URL",
    "AWS_ENDPOINT_URL_S3",
    "AWS_ENDPOINT_URL_STS",
    "AWS_METADATA_ENDPOINT",
    "AWS_CONTAINER_CREDENTIALS_FULL_URI",
    "AZURE_STORAGE_ENDPOINT",
    "AZURE_AUTHORITY_HOST",
    "AZURE_MSI_ENDPOINT",
    "GOOGLE_BASE_URL",
];
const URL_PART_VARIABLES: [&str; 5] = [
    "AWS_REGION",
    "AWS_DEFAULT_REGION",
    "AWS_CONTAINER_CREDENTIALS_RELATIVE_URI",
    "AZURE_STORAGE_ACCOUNT_NAME",
    "AZURE_TENANT_ID",
];

type Variables = BTreeMap<String, String>;

pub trait Bucket: ObjectStore + PaginatedListStore {}

impl<T: ObjectStore + PaginatedListStore> Bucket for T {}

struct Provider {
    scheme: &'static str,
    /// The prefix of its environment variables.
    prefix: &'static str,
    /// Any one of these sets of variables gives credentials.
    credentials: &'static [&'static [&'static str]],
}

const PROVIDERS: [Provider; 3] = [
    Provider {
        scheme: "s3",
        prefix: "AWS_",
        credentials: &[
            &["AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY"],
            &["AWS_WEB_IDENTITY_TOKEN_FILE", "AWS_ROLE_ARN"],
            &["AWS_CONTAINER_CREDENTIALS_FULL_URI", "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE"],
            &["AWS_CONTAINER_CREDENTIALS_RELATIVE_URI"],
        ],
    },
    Provider {
        scheme: "gs",
        prefix: "GOOGLE_",
        credentials: &[
            &["GOOGLE_APPLICATION_CREDENTIALS"],
            &["GOOGLE_SERVICE_ACCOUNT"],
            &["GOOGLE_SERVICE_ACCOUNT_KEY"],
        ],
    },
    Provider {
        scheme: "az",
        prefix: "AZURE_",
        credentials: &[
            &["AZURE_STORAGE_ACCOUNT_KEY"],
            &["AZURE_STORAGE_SAS_TOKEN"],
            &["AZURE_CLIENT_ID", "AZURE_TENANT_ID", "AZURE_CLIENT_SECRET"],
            &["AZURE_CLIENT_ID", "AZURE_TENANT_ID", "AZURE_FEDERATED_TOKEN_FILE"],
        ],
    },
];

#[derive(Clone)]
pub struct Settings {
    pub scheme: &'static str,
    pub variables: Variables,
    pub retry: RetryConfig,
}

impl Provider {
    fn find(scheme: &str) -> Result<Provider, String> {
        PROVIDERS.into_iter().find(|known| known.scheme == scheme).ok_or_else(|| {
            format!("unknown kind of backup location {scheme:?}; give a directory, or an s3://, gs:// or az:// URL")
        })
    }

    /// Keeps this cloud's variables. An empty one counts as unset. A Kubernetes secret that was made from a file often
    /// ends with a newline.
    fn select(&self, all: impl IntoIterator<Item = (String, String)>) -> Variables {
        let trimmed = all.into_iter().map(|(name, value)| (name, value.trim().to_owned()));
        trimmed.filter(|(name, value)| name.starts_with(self.prefix) && !value.is_empty()).collect()
    }

    fn exported(&self) -> Variables {
        let text = |text: OsString| text.to_string_lossy().into_owned();
        self.select(std::env::vars_os().map(|(name, value)| (text(name), text(value))))
    }

    fn has_credentials(&self, variables: &Variables) -> bool {
        self.credentials.iter().any(|names| names.iter().all(|name| variables.contains_key(*name)))
    }

    fn names_credentials(&self, variables: &Variables) -> bool {
        self.has_credentials(variables) || variables.contains_key("AWS_PROFILE")
    }

    fn is_credential(&self, name: &str) -> bool {
        is_secret(name) || self.credentials.iter().any(|names| names.contains(&name))
    }

    /// Adds the `agent`'s endpoint and other settings to the caller's credentials, unless the caller has an endpoint too.
    fn complete(&self, own: Variables, agent: &Variables) -> Variables {
        if URL_VARIABLES.iter().any(|name| own.contains_key(*name)) {
            return own;
        }
        self.select(agent.clone())
            .into_iter()
            .filter(|(name, _)| !self.is_credential(name))
            .chain(own)
            .collect()
    }

    fn lack_of_credentials(&self) -> String {
        let names = self.credentials[0].join(" and ");
        format!("no credentials: set {names}, or pass --instance-credentials for those of this machine")
    }
}

/// Returns the exported variables that a cloud's store reads, for the agents on other hosts. A profile is the operator's own,
/// and so are the exported credentials if the agents ask for those of their machines.
///
/// # Errors
/// The agents would have no credentials.
pub fn exported(scheme: &str, may_ask_instance: bool) -> Result<Settings, String> {
    let provider = Provider::find(scheme)?;
    let is_read = |name: &str| {
        let key = name.to_lowercase();
        OWN_VARIABLES.contains(&name)
            || match scheme {
                "s3" => key.parse::<AmazonS3ConfigKey>().is_ok(),
                "gs" => key.parse::<GoogleConfigKey>().is_ok(),
                _ => key.parse::<AzureConfigKey>().is_ok(),
            }
    };

    let mut variables = provider.exported();
    variables.retain(|name, _| is_read(name) && !(may_ask_instance && provider.is_credential(name)));
    if !may_ask_instance && !provider.has_credentials(&variables) {
        return Err(provider.lack_of_credentials());
    }
    Settings::of(&provider, variables, may_ask_instance)
}

impl Settings {
    /// Credentials that the caller names come first. The `agent`'s go only to its own endpoint. They come before the default profile if
    /// the location came from the agent's file.
    pub fn read(scheme: &str, may_ask_instance: bool, agent: Option<&Agent>) -> Result<Settings, String> {
        let provider = Provider::find(scheme)?;
        let of_caller = || Settings::of(&provider, provider.exported(), may_ask_instance);
        let Some(agent) = agent else { return of_caller() };

        let of_agent = || {
            let variables = provider.select(agent.variables().clone());
            let may_ask_instance = may_ask_instance || agent.has_flag(INSTANCE.name);
            let is_complete = may_ask_instance || provider.has_credentials(&variables);
            is_complete
                .then(|| Settings::of(&provider, variables, may_ask_instance))
                .inspect(|_| agent.announce())
        };
        match agent.is_in_use() {
            true if may_ask_instance || provider.names_credentials(&provider.exported()) => Settings::of(
                &provider,
                provider.complete(provider.exported(), agent.variables()),
                may_ask_instance,
            ),
            true => of_agent().unwrap_or_else(of_caller),
            false => of_caller().or_else(|error| of_agent().unwrap_or(Err(error))),
        }
    }

    fn of(provider: &Provider, variables: Variables, may_ask_instance: bool) -> Result<Settings, String> {
        let Provider { scheme, credentials, .. } = *provider;
        let backoff = BackoffConfig { max_backoff: Duration::from_secs(2), ..BackoffConfig::default() };
        let retry = RetryConfig { backoff, max_retries: RETRIES_MAX, retry_timeout: RETRY_TIMEOUT };
        let mut settings = Settings { scheme, variables, retry };
        for (name, fallback) in [("AWS_ENDPOINT_URL", "AWS_ENDPOINT"), ("AWS_REGION", "AWS_DEFAULT_REGION")] {
            if settings.get(name).is_some() {
                settings.variables.remove(fallback);
            }
        }

        for name in KEY_FILE_VARIABLES {
            if let Some(path) = settings.get(name) {
                std::fs::metadata(path).map_err(|error| unreadable(name, &error))?;
            }
        }

        let is_complete = |settings: &Settings| provider.has_credentials(&settings.variables);
        let has_half_a_key = credentials[0].iter().any(|name| settings.get(name).is_some());
        if scheme == "s3" && !is_complete(&settings) && !has_half_a_key && !may_ask_instance {
            settings.read_profile()?;
        }
        if !is_complete(&settings) && !may_ask_instance {
            return Err(provider.lack_of_credentials());
        }
        Ok(settings)
    }

    pub fn in_region(&self, region: &str) -> Settings {
        let mut settings = self.clone();
        settings.variables.insert("AWS_REGION".into(), region.into());
        settings
    }

    fn get(&self, name: &str) -> Option<&str> {
        self.variables.get(name).map(String::as_str)
    }

    fn read_profile(&mut self) -> Result<(), String> {
        let file = match self.get("AWS_SHARED_CREDENTIALS_FILE") {
            Some(path) => {
                std::fs::read(path).map_err(|error| unreadable("AWS_SHARED_CREDENTIALS_FILE", &error))?
            }
            None => std::env::home_dir()
                .and_then(|home| std::fs::read(home.join(".aws/credentials")).ok())
                .unwrap_or_default(),
        };

        let found = profile::credentials(
            &notation::text::decode_lossy(&file),
            self.get("AWS_PROFILE").unwrap_or("default"),
        );
        if found.is_empty()
            && let Some(name) = self.get("AWS_PROFILE")
        {
            return Err(format!("the shared credentials file has no keys for AWS_PROFILE {name:?}"));
        }

        self.variables.extend(found.into_iter().map(|(name, value)| (name.to_uppercase(), value)));
        Ok(())
    }

    pub fn secrets(&self) -> Vec<String> {
        self.variables.iter().filter(|(name, _)| is_secret(name)).map(|(_, value)| value.clone()).collect()
    }

    /// The variable that names a file of trusted CAs. Only S3 has its own; the other clouds use that of the system's roots.
    pub fn ca_variable(&self) -> &'static str {
        if self.scheme == "s3" { "AWS_CA_BUNDLE" } else { "SSL_CERT_FILE" }
    }

    /// The inner error is the library's, and may repeat a setting.
    pub fn build(
        &self,
        bucket: &str,
        region: &NamedRegion,
    ) -> Result<object_store::Result<Box<dyn Bucket>>, String> {
        self.check_addresses()?;
        let tls = tls::Settings {
            ca_file: self.get("AWS_CA_BUNDLE").map(Into::into),
            // The service that issues the credentials may have a public certificate.
            keeps_system_roots: true,
            insecure_skip_verify: self.variables.iter().any(|(name, value)| {
                name.ends_with("_ALLOW_INVALID_CERTIFICATES") && notation::parse_bool(value).unwrap_or(false)
            }),
            ..tls::Settings::default()
        };
        let tls =
            tls::Connector::new(tls, &["http/1.1"]).map_err(|error| format!("AWS_CA_BUNDLE: {error}"))?;

        let service = self.get("AWS_CONTAINER_CREDENTIALS_FULL_URI").and_then(|url| url.parse().ok());
        let token_file = self
            .get(TokenFile::VARIABLE)
            .zip(service)
            .map(|(path, service)| TokenFile { path: path.into(), service });
        let has_token_file = token_file.is_some();
        let connector = Connector { tls, token_file, region: region.clone() };
        let retry = self.retry.clone();
        Ok(match self.scheme {
            "s3" => {
                let builder = self.s3_builder()?.with_http_connector(connector).with_retry(retry);
                let mut builder = self.configure(builder, AmazonS3Builder::with_config);
                if has_token_file {
                    // The connector sends the token.
                    builder =
                        builder.with_config(AmazonS3ConfigKey::ContainerAuthorizationTokenFile, "/dev/null");
                }
                builder.with_bucket_name(bucket).build().map(boxed)
            }
            "gs" => {
                // The library does not repeat a deletion that fails within a batch, and not every endpoint takes batches.
                let builder = GoogleCloudStorageBuilder::new().with_disable_bulk_delete(true);
                let builder = builder.with_http_connector(connector).with_retry(retry);
                self.configure(builder, GoogleCloudStorageBuilder::with_config)
                    .with_bucket_name(bucket)
                    .build()
                    .map(boxed)
            }
            _ => {
                let builder = MicrosoftAzureBuilder::new().with_http_connector(connector).with_retry(retry);
                self.configure(builder, MicrosoftAzureBuilder::with_config)
                    .with_container_name(bucket)
                    .build()
                    .map(boxed)
            }
        })
    }

    fn check_addresses(&self) -> Result<(), String> {
        let check = |names: &[&str], is_valid: fn(&str) -> bool, fault: &str| {
            let wrong = names.iter().find(|name| self.get(name).is_some_and(|value| !is_valid(value)));
            wrong.map_or(Ok(()), |name| Err(format!("{name} {fault}")))
        };
        check(
            &HEADER_VARIABLES,
            |value| value.chars().all(|c| c.is_ascii_graphic()),
            "holds a space, or a character that is not ASCII",
        )?;
        check(
            &URL_PART_VARIABLES,
            |value| value.chars().all(|c| c.is_ascii_alphanumeric() || "-._/?=&".contains(c)),
            "holds a space, or another character that does not fit into a URL",
        )?;
        check(
            &URL_VARIABLES,
            |value| {
                value.parse::<http::Uri>().is_ok()
                    && reqwest::Url::parse(value).is_ok_and(|url| url.has_host())
            },
            "must be http://HOST[:PORT] or https://HOST[:PORT]",
        )
    }

    /// Passes on the variables that the builder knows.
    fn configure<B, K: std::str::FromStr>(&self, builder: B, set: fn(B, K, String) -> B) -> B {
        let known = self
            .variables
            .iter()
            .filter_map(|(name, value)| Some((name.to_lowercase().parse().ok()?, value.clone())));
        known.fold(builder, |builder, (key, value)| set(builder, key, value))
    }

    /// Does what AWS's own tools do, and `object_store` does not: allows an `http` endpoint, and sends the
    /// checksum that Object Lock demands.
    fn s3_builder(&self) -> Result<AmazonS3Builder, String> {
        let endpoint = ["AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL", "AWS_ENDPOINT"]
            .into_iter()
            .find_map(|name| self.get(name));
        let url = endpoint
            .map(|text| if text.contains(['@', '?']) { None } else { text.parse::<http::Uri>().ok() });
        let is_http = match url.as_ref().map(|url| url.as_ref().and_then(http::Uri::scheme_str)) {
            Some(Some("http")) => true,
            Some(Some("https")) | None => false,
            Some(_) => {
                return Err("AWS_ENDPOINT_URL must be http://HOST[:PORT] or https://HOST[:PORT]".into());
            }
        };

        // Not every store has `DeleteObjects`, and the responses of those that lack it differ.
        let builder = AmazonS3Builder::new().with_allow_http(is_http).with_disable_bulk_delete(true);
        match self.get("AWS_REQUEST_CHECKSUM_CALCULATION").map(str::to_lowercase).as_deref() {
            None | Some("when_supported") => Ok(builder.with_checksum_algorithm(Checksum::SHA256)),
            Some("when_required") => Ok(builder),
            Some(_) => Err("AWS_REQUEST_CHECKSUM_CALCULATION must be when_supported or when_required".into()),
        }
    }
}

fn is_secret(variable: &str) -> bool {
    SECRET_PARTS.iter().any(|part| variable.contains(part))
}

/// The text leaves the path out, because it may be the credentials by mistake.
fn unreadable(variable: &str, error: &std::io::Error) -> String {
    format!("{variable}: {}; give the path of a file that holds the credentials", os_error(error))
}

fn boxed(store: impl Bucket) -> Box<dyn Bucket> {
    Box::new(store)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn variables(text: &str) -> Variables {
        text.split(' ')
            .map(|pair| pair.split_once('=').unwrap())
            .map(|(n, v)| (format!("AWS_{n}"), v.into()))
            .collect()
    }

    #[test]
    fn exported_keys_replace_all_credentials_of_the_agent() {
        let s3 = Provider::find("s3").unwrap();
        let agent =
            variables("ACCESS_KEY_ID=old SECRET_ACCESS_KEY=old SESSION_TOKEN=old ENDPOINT_URL_S3=store");
        let keys = "ACCESS_KEY_ID=new SECRET_ACCESS_KEY=new";
        assert_eq!(s3.complete(variables(keys), &agent), variables(&format!("{keys} ENDPOINT_URL_S3=store")));
        let elsewhere = variables(&format!("{keys} ENDPOINT_URL=other"));
        assert_eq!(s3.complete(elsewhere.clone(), &agent), elsewhere);
    }
}
