//! A store in a bucket of S3, Google Cloud Storage or Azure, configured by their usual variables.
//!
//! Without credentials, `object_store` would ask the cloud's metadata address. That needs an explicit flag here.

use std::time::Duration;

use bytes::Bytes;
use futures_util::{StreamExt as _, TryStreamExt as _, future::ready, stream};
use notation::os_error;
use object_store::{
    BackoffConfig, Certificate, ClientOptions, ObjectMeta, ObjectStore, ObjectStoreExt as _, RetryConfig,
    aws::AmazonS3Builder, azure::MicrosoftAzureBuilder, gcp::GoogleCloudStorageBuilder, path::Path,
};
use tokio::runtime::Handle;

use super::{Cause, Error, Store};

/// An object of 16 MiB gets through in this time at 1 Mbit/s.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(150);
/// The longest wait for a response, once the request has begun, and between two pieces of it.
const READ_TIMEOUT: Duration = Duration::from_secs(60);
/// A request is repeated this often within [`RETRY_TIMEOUT`]. The writer then says so, and goes on trying.
const RETRIES_MAX: usize = 5;
const RETRY_TIMEOUT: Duration = Duration::from_secs(20);

/// For each scheme, the sets of variables of which one gives credentials.
const CREDENTIALS: [(&str, &[&[&str]]); 3] = [
    (
        "s3",
        &[
            &["AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY"],
            &["AWS_WEB_IDENTITY_TOKEN_FILE", "AWS_ROLE_ARN"],
            &["AWS_CONTAINER_CREDENTIALS_FULL_URI", "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE"],
            &["AWS_CONTAINER_CREDENTIALS_RELATIVE_URI"],
        ],
    ),
    (
        "gs",
        &[&["GOOGLE_APPLICATION_CREDENTIALS"], &["GOOGLE_SERVICE_ACCOUNT"], &["GOOGLE_SERVICE_ACCOUNT_KEY"]],
    ),
    (
        "az",
        &[
            &["AZURE_STORAGE_ACCOUNT_KEY"],
            &["AZURE_STORAGE_SAS_TOKEN"],
            &["AZURE_CLIENT_ID", "AZURE_TENANT_ID", "AZURE_CLIENT_SECRET"],
            &["AZURE_CLIENT_ID", "AZURE_TENANT_ID", "AZURE_FEDERATED_TOKEN_FILE"],
        ],
    ),
];

pub struct Cloud {
    bucket: Box<dyn ObjectStore>,
    prefix: Path,
    /// `SCHEME://BUCKET`, for messages.
    shown: String,
    runtime: Handle,
}

impl Cloud {
    /// Opens `SCHEME://BUCKET/PREFIX`, without a request. Call this within [`follow::run_blocking`].
    pub fn open(scheme: &str, rest: &str, may_ask_instance: bool) -> Result<Cloud, String> {
        let Some((_, credentials)) = CREDENTIALS.iter().find(|(known, _)| *known == scheme) else {
            return Err(format!(
                "unknown kind of store {scheme:?}; give a directory, or an s3://, gs:// or az:// URL"
            ));
        };
        let (bucket, prefix) = rest.split_once('/').unwrap_or((rest, ""));
        // The text is not repeated, because it may hold a password.
        if bucket.is_empty()
            || !bucket.chars().all(|c| c.is_ascii_alphanumeric() || "-._".contains(c))
            || rest.contains('?')
        {
            return Err(format!(
                "the URL must be {scheme}://BUCKET/PREFIX; variables give the endpoint and the credentials"
            ));
        }
        if !may_ask_instance
            && !credentials.iter().any(|names| names.iter().all(|name| variable(name).is_some()))
        {
            let names = credentials[0].join(" and ");
            return Err(format!(
                "no credentials: set {names}, or pass --instance-credentials for those of this machine"
            ));
        }
        let (shown, prefix) =
            (format!("{scheme}://{bucket}"), Path::parse(prefix).map_err(|error| error.to_string())?);
        let backoff = BackoffConfig { max_backoff: Duration::from_secs(2), ..BackoffConfig::default() };
        let retry = RetryConfig { backoff, max_retries: RETRIES_MAX, retry_timeout: RETRY_TIMEOUT };
        let bucket: object_store::Result<Box<dyn ObjectStore>> = match scheme {
            "s3" => {
                s3()?.with_bucket_name(bucket).with_retry(retry).build().map(|store| Box::new(store) as _)
            }
            "gs" => {
                let builder = GoogleCloudStorageBuilder::from_env().with_bucket_name(bucket);
                builder
                    .with_client_options(options())
                    .with_retry(retry)
                    .build()
                    .map(|store| Box::new(store) as _)
            }
            _ => {
                let builder = MicrosoftAzureBuilder::from_env().with_container_name(bucket);
                builder
                    .with_client_options(options())
                    .with_retry(retry)
                    .build()
                    .map(|store| Box::new(store) as _)
            }
        };
        let bucket = bucket.map_err(|error| described(format!("open {shown}"), &error).to_string())?;
        Ok(Cloud { bucket, prefix, shown, runtime: Handle::current() })
    }

    fn path(&self, parts: &[&str]) -> Path {
        self.prefix.parts().chain(parts.iter().map(|part| (*part).into())).collect()
    }

    fn run<T>(
        &self,
        verb: &str,
        path: &Path,
        request: impl Future<Output = object_store::Result<T>>,
    ) -> Result<T, Error> {
        self.runtime
            .block_on(request)
            .map_err(|error| described(format!("{verb} {}/{path}", self.shown), &error))
    }
}

impl Store for Cloud {
    fn put(&self, folder: &str, name: &str, content: Bytes) -> Result<(), Error> {
        let path = self.path(&[folder, name]);
        self.run("write in", &self.path(&[folder]), self.bucket.put(&path, content.into())).map(drop)
    }

    fn get(&self, folder: &str, name: &str) -> Result<Bytes, Error> {
        let path = self.path(&[folder, name]);
        self.run("read", &path, async { self.bucket.get(&path).await?.bytes().await })
    }

    fn folders(&self) -> Result<Vec<String>, Error> {
        let listed = self.run("list", &self.prefix, self.bucket.list_with_delimiter(Some(&self.prefix)));
        // A missing prefix has an empty list.
        let cause = |cause| if cause == Cause::NoObject { Cause::Bucket } else { cause };
        let folders = listed.map_err(|error| Error { cause: cause(error.cause), ..error })?.common_prefixes;
        Ok(folders.iter().filter_map(|folder| folder.filename().map(str::to_owned)).collect())
    }

    fn list(&self, folder: &str, after: &str) -> Result<Vec<(String, u64)>, Error> {
        let path = self.path(&[folder]);
        let named = |object: ObjectMeta| {
            let name = object.location.as_ref().strip_prefix(path.as_ref()).unwrap_or_default();
            (name.trim_start_matches('/').to_owned(), object.size)
        };
        self.run("list", &path, async {
            let objects = match after {
                "" => self.bucket.list(Some(&path)),
                after => self.bucket.list_with_offset(Some(&path), &self.path(&[folder, after])),
            };
            objects.map_ok(named).try_collect().await
        })
    }

    fn delete(&self, folder: &str, names: &[String]) -> Result<(), Error> {
        let paths: Vec<_> = names.iter().map(|name| Ok(self.path(&[folder, name]))).collect();
        self.run("delete in", &self.path(&[folder]), async {
            let outcomes = self.bucket.delete_stream(stream::iter(paths).boxed());
            let is_missing = |outcome: &_| matches!(outcome, Err(object_store::Error::NotFound { .. }));
            outcomes.filter(|outcome| ready(!is_missing(outcome))).try_for_each(|_| ready(Ok(()))).await
        })
    }
}

fn options() -> ClientOptions {
    ClientOptions::new().with_timeout(REQUEST_TIMEOUT).with_read_timeout(READ_TIMEOUT)
}

/// Reads the variables that `object_store` knows, and those of AWS's own tools that it does not.
fn s3() -> Result<AmazonS3Builder, String> {
    let endpoint = ["AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL", "AWS_ENDPOINT"].into_iter().find_map(variable);
    let is_plain = match endpoint.as_deref().map(|url| url.parse::<http::Uri>()) {
        None => false,
        Some(Ok(url))
            if matches!(url.scheme_str(), Some("http" | "https")) && !url.to_string().contains('@') =>
        {
            url.scheme_str() == Some("http")
        }
        Some(_) => return Err("AWS_ENDPOINT_URL must be http://HOST[:PORT] or https://HOST[:PORT]".into()),
    };
    let mut options = options().with_allow_http(is_plain).with_no_system_certificates(is_plain);
    if let Some(path) = variable("AWS_CA_BUNDLE").filter(|_| !is_plain) {
        let pem =
            std::fs::read(&path).map_err(|error| format!("AWS_CA_BUNDLE {path:?}: {}", os_error(&error)))?;
        let certificates = Certificate::from_pem_bundle(&pem).ok().filter(|found| !found.is_empty());
        let certificates =
            certificates.ok_or_else(|| format!("AWS_CA_BUNDLE {path:?} holds no certificate"))?;
        options = certificates.into_iter().fold(options, ClientOptions::with_root_certificate);
    }
    let mut builder = AmazonS3Builder::new().with_client_options(options);
    for name in std::env::vars_os()
        .filter_map(|(name, _)| name.into_string().ok())
        .filter(|name| name.starts_with("AWS_"))
    {
        if let (Ok(key), Some(value)) = (name.to_lowercase().parse(), variable(&name)) {
            // A value that cannot stand in a header would make the signer panic.
            if !value.chars().all(|c| c.is_ascii_graphic() || name.ends_with("_FILE")) {
                return Err(format!("{name} holds a space, or a character that is not ASCII"));
            }
            builder = builder.with_config(key, value);
        }
    }
    Ok(builder)
}

/// An empty variable counts as unset. A Kubernetes secret that was made from a file often ends with a newline.
fn variable(name: &str) -> Option<String> {
    std::env::var(name).ok().map(|value| value.trim().to_owned()).filter(|value| !value.is_empty())
}

fn described(operation: String, error: &object_store::Error) -> Error {
    let causes = std::iter::successors(Some(error as &dyn std::error::Error), |error| error.source());
    let (text, root) = (error.to_string(), causes.last().map(ToString::to_string).unwrap_or_default());
    // The root of a network's error, such as a refused connection, is not in the outer text.
    Error::of_response(operation, if text.contains(&root) { &text } else { &root })
}
