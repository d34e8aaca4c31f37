//! A store in a bucket of S3, Google Cloud Storage or Azure.

use std::{
    collections::BTreeMap,
    sync::{
        OnceLock,
        atomic::{AtomicBool, Ordering},
    },
    thread,
    time::{Duration, Instant},
};

use bytes::Bytes;
use futures_util::{StreamExt as _, TryStreamExt as _, future::ready, stream};
use local::Agent;
use object_store::{ObjectStoreExt as _, list::PaginatedListOptions, path::Path};
use tokio::runtime::Handle;

use super::{
    Cause, Error, Store,
    settings::{self, Bucket, Settings},
    transport::NamedRegion,
};

/// A reading command repeats a request for this long after its first failure. A restore cannot resume, and S3 throttles
/// for a minute or so while it scales.
const OUTAGE_MAX: Duration = Duration::from_secs(180);
/// The pause between two rounds of the library's own retries.
const OUTAGE_PAUSE: Duration = Duration::from_millis(500);
/// The first page of a listing that ends early has this many names. Most such listings want only a base's few parts.
const SHORT_PAGE_NAMES: usize = 32;

pub struct Cloud {
    settings: Settings,
    name: String,
    /// The bucket in the region of the settings. On EKS, a webhook sets that to the region of the cluster.
    configured: Box<dyn Bucket>,
    region: NamedRegion,
    /// The bucket in [`Cloud::region`].
    redirected: OnceLock<Option<Box<dyn Bucket>>>,
    prefix: Path,
    /// `SCHEME://BUCKET`, for messages.
    shown: String,
    /// The values that no message may show.
    secrets: Vec<String>,
    runtime: Handle,
    waits_out_outages: bool,
    /// True once a response has shown that the endpoint is a store. A wrong endpoint is not worth waiting for.
    is_confirmed: AtomicBool,
}

/// Returns the bucket and the prefix in the `rest` of a URL.
fn split_url<'a>(scheme: &str, rest: &'a str) -> Result<(&'a str, &'a str), String> {
    let (bucket, prefix) = rest.split_once('/').unwrap_or((rest, ""));
    // The text is not repeated, because it may hold a password.
    if bucket.is_empty()
        || !bucket.chars().all(|c| c.is_ascii_alphanumeric() || "-._".contains(c))
        || rest.contains('?')
    {
        return Err(format!(
            "the URL must be {scheme}://BUCKET/PREFIX; set the endpoint and the credentials in \
             environment variables"
        ));
    }
    Ok((bucket, prefix))
}

impl Cloud {
    /// Opens `SCHEME://BUCKET/PREFIX`, without a request.
    pub fn open(
        scheme: &str,
        rest: &str,
        may_ask_instance: bool,
        agent: Option<&Agent>,
    ) -> Result<Cloud, String> {
        let (bucket, prefix) = split_url(scheme, rest)?;
        Cloud::new(&Settings::read(scheme, may_ask_instance, agent)?, bucket, prefix)
    }

    /// Returns the exported variables with which another host can open `SCHEME://BUCKET/PREFIX`. It makes no request.
    pub fn exported(
        scheme: &str,
        rest: &str,
        may_ask_instance: bool,
    ) -> Result<BTreeMap<String, String>, String> {
        let (bucket, prefix) = split_url(scheme, rest)?;
        let settings = settings::exported(scheme, may_ask_instance)?;
        let expires = |name: &&String| {
            name.contains("TOKEN") && !name.contains("SAS") || name.contains("CONTAINER_CREDENTIALS")
        };
        if let Some(name) = settings.variables.keys().find(expires) {
            return Err(format!(
                "{name} is temporary, or belongs to this machine; unset it, and export a lasting key for the backup, or pass \
                 --instance-credentials"
            ));
        }
        Cloud::new(&settings, bucket, prefix).map(|_| settings.variables)
    }

    pub(super) fn new(settings: &Settings, name: &str, prefix: &str) -> Result<Cloud, String> {
        let shown = format!("{}://{name}", settings.scheme);
        let prefix = Path::parse(prefix).map_err(|error| error.to_string())?;
        let region = NamedRegion::default();
        let bucket = settings.build(name, &region)?;
        let secrets = settings.secrets();
        let ca_variable = settings.ca_variable();
        let configured = bucket.map_err(|error| match causes(&error).find_map(|cause| cause.downcast_ref::<serde_json::Error>()) {
            // The parser quotes a value of the wrong type, which is the whole key if that was encoded twice.
            Some(json) if json.is_data() => format!(
                "open {shown}: the credentials are not the JSON of a key; a field is missing or invalid at line {}, column {}",
                json.line(),
                json.column()
            ),
            _ => described(format!("open {shown}"), &error, &secrets, ca_variable).to_string(),
        })?;

        Ok(Cloud {
            settings: settings.clone(),
            name: name.into(),
            configured,
            region,
            redirected: OnceLock::new(),
            prefix,
            shown,
            secrets,
            runtime: follow::event_loop().map_err(|error| error.to_string())?,
            waits_out_outages: false,
            is_confirmed: false.into(),
        })
    }

    pub fn waiting_out_outages(self, waits_out_outages: bool) -> Cloud {
        Cloud { waits_out_outages, ..self }
    }

    fn bucket(&self) -> &dyn Bucket {
        let open = |region| self.settings.in_region(region).build(&self.name, &self.region).ok()?.ok();
        let redirected =
            self.region.get().and_then(|region| self.redirected.get_or_init(|| open(region)).as_ref());
        &**redirected.unwrap_or(&self.configured)
    }

    fn path(&self, parts: &[&str]) -> Path {
        self.prefix.parts().chain(parts.iter().map(|part| (*part).into())).collect()
    }

    fn run<T>(
        &self,
        verb: &str,
        path: &Path,
        request: impl AsyncFn() -> object_store::Result<T>,
    ) -> Result<T, Error> {
        let mut first_failure = None;
        loop {
            let knew_region = self.region.get().is_some();
            let outcome = self.runtime.block_on(request()).map_err(|error| {
                described(
                    format!("{verb} {}/{path}", self.shown),
                    &error,
                    &self.secrets,
                    self.settings.ca_variable(),
                )
            });
            if outcome.is_err() && !knew_region && self.region.get().is_some() {
                continue;
            }
            self.is_confirmed.fetch_or(outcome.as_ref().err().is_none_or(Error::is_busy), Ordering::Relaxed);

            let may_wait = self.waits_out_outages && self.is_confirmed.load(Ordering::Relaxed);
            let error = match outcome {
                Err(error) if may_wait && error.cause == Cause::Failure => error,
                outcome => return outcome,
            };

            let since = first_failure.get_or_insert_with(|| {
                cobra::complain!("Will try again for {} s: {error}", OUTAGE_MAX.as_secs());
                Instant::now()
            });
            if since.elapsed() >= OUTAGE_MAX {
                return Err(error);
            }
            thread::sleep(OUTAGE_PAUSE);
        }
    }
}

impl Store for Cloud {
    fn put(&self, folder: &str, name: &str, content: Bytes) -> Result<(), Error> {
        let path = self.path(&[folder, name]);
        self.run("write in", &self.path(&[folder]), async || {
            self.bucket().put(&path, content.clone().into()).await
        })
        .map(drop)
    }

    fn get(&self, folder: &str, name: &str) -> Result<Bytes, Error> {
        let path = self.path(&[folder, name]);
        self.run("read", &path, async || self.bucket().get(&path).await?.bytes().await)
    }

    fn folders(&self) -> Result<Vec<String>, Error> {
        let list = async || self.bucket().list_with_delimiter(Some(&self.prefix)).await;
        let folders = self.run("list", &self.prefix, list)?.common_prefixes;
        Ok(folders.iter().filter_map(|folder| folder.filename().map(str::to_owned)).collect())
    }

    fn list(&self, folder: &str, after: &str, before: Option<&str>) -> Result<Vec<(String, u64)>, Error> {
        let path = self.path(&[folder]);
        let prefix = format!("{path}/");
        let offset = (!after.is_empty()).then(|| self.path(&[folder, after]).to_string());
        let mut options = PaginatedListOptions {
            offset,
            max_keys: before.and(Some(SHORT_PAGE_NAMES)),
            ..Default::default()
        };

        let mut names = Vec::new();
        loop {
            let list = async || self.bucket().list_paginated(Some(&prefix), options.clone()).await;
            let page = self.run("list", &path, list)?;
            for object in page.result.objects {
                match object.location.as_ref().strip_prefix(&prefix).filter(|name| !name.contains('/')) {
                    Some(name) if before.is_some_and(|end| name >= end) => return Ok(names),
                    // Not every store heeds the offset.
                    Some(name) if name > after => names.push((name.to_owned(), object.size)),
                    _ => {}
                }
            }

            // Azure ends a listing with an empty token.
            let Some(token) = page.page_token.filter(|token| !token.is_empty()) else { return Ok(names) };
            options.page_token = Some(token);
            options.max_keys = options.max_keys.map(|count| (count * 2).min(1000));
        }
    }

    fn delete(&self, folder: &str, names: &[String]) -> Result<(), Error> {
        self.run("delete in", &self.path(&[folder]), async || {
            let paths: Vec<_> = names.iter().map(|name| Ok(self.path(&[folder, name]))).collect();
            let outcomes = self.bucket().delete_stream(stream::iter(paths).boxed());
            let is_missing = |outcome: &_| matches!(outcome, Err(object_store::Error::NotFound { .. }));
            outcomes.filter(|outcome| ready(!is_missing(outcome))).try_for_each(|_| ready(Ok(()))).await
        })
    }
}

fn causes(error: &object_store::Error) -> impl Iterator<Item = &(dyn std::error::Error + 'static)> {
    std::iter::successors(Some(error as &(dyn std::error::Error + 'static)), |error| error.source())
}

fn described(operation: String, error: &object_store::Error, secrets: &[String], ca_variable: &str) -> Error {
    let text = error.to_string();
    let root = causes(error).last().map(ToString::to_string).unwrap_or_default();
    // The outer text does not always include the root cause.
    Error::of_response(operation, if text.contains(&root) { &text } else { &root }, secrets, ca_variable)
}
