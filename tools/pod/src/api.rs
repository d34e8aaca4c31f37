//! Calls Kubernetes' API server as the service account of this pod.

use std::{
    env,
    error::Error,
    fs, iter,
    net::{IpAddr, SocketAddr},
    path::Path,
    sync::Arc,
    time::Duration,
};

use notation::os_error;
use reqwest::{Client, RequestBuilder, header::CONTENT_TYPE};
use serde_json::{Value, json};
use tokio::runtime::Handle;

/// The kubelet mounts the token, the CA and the namespace's name here.
const ACCOUNT_DIR: &str = "/var/run/secrets/kubernetes.io/serviceaccount";
/// Limits a whole request. A network policy drops packets, so only this limit reveals one.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);

pub struct Api {
    client: Client,
    origin: String,
    namespace: String,
}

impl Api {
    pub fn of_pod() -> Result<Api, String> {
        let variable = |name| env::var(name).map_err(|_| format!("{name} is not set; run this in a pod"));
        let host = variable("KUBERNETES_SERVICE_HOST")?;
        let port = variable("KUBERNETES_SERVICE_PORT")?;
        let port: u16 = port.parse().map_err(|_| format!("KUBERNETES_SERVICE_PORT is {port:?}"))?;
        let origin = match host.parse::<IpAddr>() {
            Ok(address) => format!("https://{}", SocketAddr::new(address, port)),
            Err(_) => format!("https://{host}:{port}"),
        };

        let ca_file = Some(Path::new(ACCOUNT_DIR).join("ca.crt"));
        let connector =
            tls::Connector::new(tls::Settings { ca_file, ..tls::Settings::default() }, &["http/1.1"])
                .map_err(|error| error.to_string())?;
        let client = Client::builder()
            .user_agent("quorate")
            .tls_backend_preconfigured(Arc::unwrap_or_clone(connector.config()))
            .no_proxy()
            .timeout(REQUEST_TIMEOUT)
            .build()
            .map_err(|error| with_causes(&error))?;

        Ok(Api { client, origin, namespace: read_account("namespace")? })
    }

    pub fn stateful_set(&self, name: &str) -> Result<Value, String> {
        let url = format!("{}/apis/apps/v1/namespaces/{}/statefulsets/{name}", self.origin, self.namespace);
        send(self.client.get(url))
    }

    pub fn patch_config_map(&self, name: &str, patch: &Value) -> Result<(), String> {
        let url = format!("{}/api/v1/namespaces/{}/configmaps/{name}", self.origin, self.namespace);
        self.patch(&url, patch)
    }

    pub fn scale_to_zero(&self, deployment: &str) -> Result<(), String> {
        let Api { origin, namespace, .. } = self;
        let url = format!("{origin}/apis/apps/v1/namespaces/{namespace}/deployments/{deployment}/scale");
        self.patch(&url, &json!({ "spec": { "replicas": 0 } }))
    }

    fn patch(&self, url: &str, patch: &Value) -> Result<(), String> {
        let request = self.client.patch(url).header(CONTENT_TYPE, "application/merge-patch+json");
        send(request.body(patch.to_string())).map(drop)
    }
}

fn send(request: RequestBuilder) -> Result<Value, String> {
    // The kubelet renews the token while the pod runs.
    let request = request.bearer_auth(read_account("token")?);
    let exchange = async {
        let response = request.send().await?;
        Ok::<_, reqwest::Error>((response.status(), response.bytes().await?))
    };
    let (status, body) = Handle::current().block_on(exchange).map_err(|error| {
        format!("{}; network policies must let this pod reach the API server", with_causes(&error))
    })?;

    let object: Value = serde_json::from_slice(&body).map_err(|error| format!("{status}: {error}"))?;
    if status.is_success() {
        Ok(object)
    } else {
        Err(format!("{status}: {}", object["message"].as_str().unwrap_or_default()))
    }
}

fn read_account(name: &str) -> Result<String, String> {
    match fs::read_to_string(Path::new(ACCOUNT_DIR).join(name)) {
        Ok(text) => Ok(text.trim().to_owned()),
        Err(error) => Err(format!("{ACCOUNT_DIR}/{name}: {}", os_error(&error))),
    }
}

fn with_causes(error: &dyn Error) -> String {
    let causes = iter::successors(Some(error), |&error| error.source());
    causes.map(ToString::to_string).collect::<Vec<_>>().join(": ")
}
