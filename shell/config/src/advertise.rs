//! Defaults for advertised addresses: the machine's address replaces `localhost`, and the initial cluster contains only
//! this member.

use super::Config;
use notation::Url;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket};

const DEFAULT_NAME: &str = "default";
const DEFAULT_PEER_URL: &str = "http://localhost:2380";
const DEFAULT_CLIENT_URL: &str = "http://localhost:2379";
const DEFAULT_CLUSTER: &str = "default=http://localhost:2380";
/// The IPv4 destination used to find the default route. It is reserved for documentation, so no other route matches it.
const FAR_V4: Ipv4Addr = Ipv4Addr::new(192, 0, 2, 1);
/// The IPv6 counterpart of [`FAR_V4`].
const FAR_V6: Ipv6Addr = Ipv6Addr::new(0x2001, 0xdb8, 0, 0, 0, 0, 0, 1);

/// Returns this machine's source address on its default route, preferring IPv4. No packet is sent.
pub fn detect_default_host() -> Result<String, String> {
    first_host(default_route_sources())
}

/// Like [`detect_default_host`], but a link-local IPv4 address is the last choice. IPv6-only hosts may have one to reach
/// their cloud's own services.
pub fn detect_routable_host() -> Result<String, String> {
    first_host(link_local_last(default_route_sources()))
}

fn link_local_last(mut sources: Vec<IpAddr>) -> Vec<IpAddr> {
    sources.sort_by_key(|ip| matches!(ip, IpAddr::V4(ip) if ip.is_link_local()));
    sources
}

fn first_host(sources: Vec<IpAddr>) -> Result<String, String> {
    sources.first().map(IpAddr::to_string).ok_or_else(|| "could not find default route".to_string())
}

fn default_route_sources() -> Vec<IpAddr> {
    let far: [(SocketAddr, SocketAddr); 2] = [
        ((Ipv4Addr::UNSPECIFIED, 0).into(), (FAR_V4, 9).into()),
        ((Ipv6Addr::UNSPECIFIED, 0).into(), (FAR_V6, 9).into()),
    ];
    let source = |(any, to): (SocketAddr, SocketAddr)| {
        let socket = UdpSocket::bind(any).ok()?;
        // Connecting a UDP socket only makes the kernel choose a route and a source address.
        socket.connect(to).ok()?;
        socket.local_addr().ok().map(|address| address.ip()).filter(|ip| !ip.is_unspecified())
    };
    far.into_iter().filter_map(source).collect()
}

/// Adapts the default advertised URLs and the default initial cluster. If a listener is on `0.0.0.0`, the
/// `detected` host replaces `localhost` in its default advertised URL. If the member has a custom name, the default
/// initial cluster is rewritten with that name. Returns the host if a URL now uses it.
pub fn apply_default_host(config: &mut Config, detected: &Result<String, String>) -> Option<String> {
    let host = detected.as_deref().ok();
    let has_secret = config.security.secret.is_some();
    let is_default = |text: &str, default: &str| {
        text == default || has_secret && text == default.replace("http:", "https:")
    };

    let mut used = false;
    if let Some(host) = host {
        used |= replace_host(
            &mut config.advertise.peer_urls,
            |url| is_default(url, DEFAULT_PEER_URL),
            &config.listen.peer_urls,
            host,
        );
    }

    // The initial cluster repeats the peer URLs, so their host is replaced first.
    if config.member.name != DEFAULT_NAME && is_default(&config.cluster.initial, DEFAULT_CLUSTER) {
        let name = if config.member.name.is_empty() { DEFAULT_NAME } else { &config.member.name };
        let pairs: Vec<String> =
            config.advertise.peer_urls.iter().map(|url| format!("{name}={url}")).collect();
        config.cluster.initial = pairs.join(",");
    }

    if let Some(host) = host {
        used |= replace_host(
            &mut config.advertise.client_urls,
            |url| is_default(url, DEFAULT_CLIENT_URL),
            &config.listen.client_urls,
            host,
        );
    }

    if let Err(error) = detected {
        log::info!(error:%; "failed to detect default host");
    }
    if !used {
        return None;
    }

    let host = host?;
    log::info!(host:%; "detected default host for advertise");
    Some(host.to_string())
}

/// If the feature gate `SetMemberLocalAddr` is on, chooses the source address for connections to peers: the first
/// advertised IP address that is neither loopback nor unspecified.
pub fn choose_local_address(config: &mut Config) {
    if !config.flags.gates().is_on("SetMemberLocalAddr") {
        return;
    }

    let urls = &config.advertise.peer_urls;
    log::info!(
        "advertise-peer-urls":serde = urls;
        "searching for a suitable member local address in AdvertisePeerURLs"
    );

    let mut addresses = urls.iter().filter_map(|url| url.host().parse().ok());
    let found = addresses.find(|address: &IpAddr| !address.is_loopback() && !address.is_unspecified());
    match found {
        Some(address) => log::info!("LocalAddr":% = address; "setting member local address"),
        None => log::warn!(
            "advertise-peer-urls":serde = urls;
            "unable to set a member local address due to lack of suitable local addresses"
        ),
    }
    config.advertise.local_address = found;
}

fn replace_host(
    advertised: &mut [Url],
    is_default: impl Fn(&str) -> bool,
    listened: &[Url],
    host: &str,
) -> bool {
    let ([advertised], Some(listened)) = (advertised, listened.first()) else { return false };
    let replace = is_default(advertised.as_str()) && listened.host() == "0.0.0.0";
    if replace {
        *advertised = advertised.with_host(host, listened.port());
    }
    replace
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::config;

    #[test]
    fn only_a_link_local_ipv4_address_yields_to_ipv6() {
        for (v4, chosen) in [("10.0.0.7", "10.0.0.7"), ("169.254.3.4", "fd00::7")] {
            let sources = [v4, "fd00::7"].map(|ip| ip.parse().expect("an address"));
            assert_eq!(first_host(link_local_last(sources.into())).as_deref(), Ok(chosen));
        }
    }

    #[test]
    fn open_listeners_advertise_the_detected_host() {
        let detected = Ok("10.0.0.7".to_string());
        let mut found = config("--listen-peer-urls http://0.0.0.0:3380 --name n");
        assert_eq!(apply_default_host(&mut found, &detected), detected.clone().ok());
        assert_eq!(found.advertise.peer_urls[0].as_str(), "http://10.0.0.7:3380");
        assert_eq!(found.advertise.client_urls[0].as_str(), "http://localhost:2379");
        assert_eq!(found.cluster.initial, "n=http://10.0.0.7:3380");

        let mut found =
            config("--listen-client-urls http://0.0.0.0:3379 --advertise-client-urls http://localhost:2379");
        assert_eq!(apply_default_host(&mut found, &detected), detected.clone().ok());
        assert_eq!(found.advertise.client_urls[0].as_str(), "http://10.0.0.7:3379");
        assert_eq!(found.cluster.initial, "default=http://localhost:2380");
    }

    #[test]
    fn a_member_may_dial_from_an_advertised_address() {
        for (gate, urls, address) in [
            ("true", "http://10.0.0.7:1,http://127.0.0.1:1,http://host:1", Some("10.0.0.7")),
            ("true", "http://127.0.0.1:1,http://host:1", None),
            ("false", "http://10.0.0.7:1", None),
        ] {
            let line = format!(
                "--name n --feature-gates SetMemberLocalAddr={gate} --initial-advertise-peer-urls {urls}"
            );
            let mut found = config(&line);
            choose_local_address(&mut found);
            assert_eq!(found.advertise.local_address, address.map(|text| text.parse().expect("an address")));
        }
    }

    #[test]
    fn without_an_open_listener_or_a_route_only_the_name_counts() {
        for detected in [Ok("10.0.0.7".to_string()), Err("could not find default route".to_string())] {
            let mut found = config("--name n");
            assert_eq!(apply_default_host(&mut found, &detected), None);
            assert_eq!(found.advertise.peer_urls[0].as_str(), DEFAULT_PEER_URL);
            assert_eq!(found.cluster.initial, "n=http://localhost:2380");
        }
        let mut found = config("--name n --initial-cluster n=http://localhost:2380,m=http://h:1");
        apply_default_host(&mut found, &Err(String::new()));
        assert_eq!(found.cluster.initial, "n=http://localhost:2380,m=http://h:1");
    }
}
