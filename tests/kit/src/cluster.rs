//! Members that found a cluster together.

use crate::{Certificates, Error, Layout, Member, Network, Result, Side, Timing, election, network, ports};
use std::path::{Path, PathBuf};

/// The description of a new cluster.
#[derive(Clone, Debug)]
pub struct Setup {
    /// The program of each member. The members are named `m0`, `m1` and so on.
    pub programs: Vec<PathBuf>,
    /// The parent of the data directories, the logs and the certificates.
    pub directory: PathBuf,
    pub addresses: Addresses,
    /// Whether clients use TLS, and need a certificate.
    pub has_client_tls: bool,
    /// Whether peers use TLS, and need a certificate.
    pub has_peer_tls: bool,
    /// See [`Certificates::generate`].
    pub common_name: Option<String>,
    /// See the fields of [`Member`] for this and the following.
    pub timing: Timing,
    pub flags: Vec<String>,
    pub environment: Vec<(String, String)>,
    pub descriptors: Option<usize>,
}

/// The places where the members listen.
#[derive(Clone, Copy, Debug)]
pub enum Addresses {
    /// On loopback, on consecutive ports that are unused.
    FreePorts,
    /// On loopback. Member `n` serves clients on this port plus `2 * n`, and peers on the port after that.
    Ports(u16),
    /// Member `n` is on host `n + 1` of a new [`Network`].
    Namespaces,
}

/// Dropping a cluster kills its members, and keeps their data and logs.
#[derive(Debug, Default)]
pub struct Cluster {
    pub members: Vec<Member>,
    /// Set if clients or peers use TLS.
    pub certificates: Option<Certificates>,
    /// Set for [`Addresses::Namespaces`].
    pub network: Option<Network>,
}

impl Setup {
    /// Describes `size` members of one program, on free ports and without TLS.
    pub fn new(program: &Path, size: usize, directory: &Path) -> Setup {
        Setup {
            programs: vec![program.to_owned(); size],
            directory: directory.to_owned(),
            addresses: Addresses::FreePorts,
            has_client_tls: false,
            has_peer_tls: false,
            common_name: None,
            timing: Timing::default(),
            flags: Vec::new(),
            environment: Vec::new(),
            descriptors: None,
        }
    }

    /// Returns the `HOST:PORT` for the clients and for the peers of each member.
    fn listeners(&self) -> Result<Vec<[String; 2]>> {
        let size = self.programs.len();
        let first = usize::from(match self.addresses {
            Addresses::FreePorts => ports::free_range(u16::try_from(2 * size).unwrap_or(u16::MAX)),
            Addresses::Ports(first) => first,
            Addresses::Namespaces => {
                let ports = [network::CLIENT_PORT, network::PEER_PORT];
                let of_host = |host| ports.map(|port| format!("{}:{port}", network::address(host)));
                return Ok((1..=size).map(of_host).collect());
            }
        });
        if first + 2 * size > usize::from(ports::EPHEMERAL) {
            return Err(Error(format!(
                "outgoing connections may take the ports from {} on",
                ports::EPHEMERAL
            )));
        }
        Ok((0..size).map(|n| [0, 1].map(|side| format!("127.0.0.1:{}", first + 2 * n + side))).collect())
    }
}

impl Cluster {
    /// Starts a cluster without data, and waits until every member is healthy.
    pub fn start(setup: &Setup) -> Result<Cluster> {
        let mut cluster = Cluster::new(setup)?;
        cluster.found()?;
        Ok(cluster)
    }

    /// Starts members that have no data, and waits until all are healthy. With [`Timing::Patient`], the first member
    /// campaigns at once; that needs a fixed `--initial-cluster`.
    pub fn found(&mut self) -> Result<()> {
        if self.members.len() > 1 && self.members.iter().all(|member| member.timing == Timing::Patient) {
            for member in &mut self.members {
                // An advanced timeout could end before the kit's message arrives. Later starts keep the advance.
                member.flags.insert(0, "--initial-election-tick-advance=false".into());
                member.start()?;
                member.flags.remove(0);
            }
            election::start_first(&mut self.members)?;
        } else {
            self.start_all()?;
        }
        self.wait_healthy()
    }

    /// Describes the members, and removes the data and logs of an earlier run. Starts nothing, so that the caller can
    /// change single members first.
    pub fn new(setup: &Setup) -> Result<Cluster> {
        let size = setup.programs.len();
        let network =
            matches!(setup.addresses, Addresses::Namespaces).then(|| Network::new(size)).transpose()?;
        let hosts: Vec<String> = network.iter().flat_map(|_| 1..=size).map(network::address).collect();
        let generate = || Certificates::generate(&setup.directory, &hosts, setup.common_name.as_deref());
        let certificates = (setup.has_client_tls || setup.has_peer_tls).then(generate).transpose()?;
        let mut flags = Vec::new();
        for (has_tls, side, required) in [
            (setup.has_client_tls, Side::Client, "--client-cert-auth"),
            (setup.has_peer_tls, Side::Peer, "--peer-client-cert-auth"),
        ] {
            if has_tls && let Some(files) = certificates.as_ref() {
                flags.extend(files.flags(side));
                flags.push(required.to_owned());
            }
        }
        flags.extend_from_slice(&setup.flags);
        let url = |has_tls, address| format!("{}://{address}", if has_tls { "https" } else { "http" });
        let mut members = Vec::new();
        for (n, (program, [client, peer])) in setup.programs.iter().zip(setup.listeners()?).enumerate() {
            let client = url(setup.has_client_tls, client);
            let peer = url(setup.has_peer_tls, peer);
            let name = format!("m{n}");
            let mut member = Member::new(program, &name, &setup.directory.join(&name), client, peer);
            member.timing = setup.timing;
            member.layout = Layout::mixed(n);
            member.flags.clone_from(&flags);
            member.environment.clone_from(&setup.environment);
            member.certificates.clone_from(&certificates);
            member.descriptors = setup.descriptors;
            if network.is_some() {
                member.wrapper = network::enter(n + 1);
            }
            member.erase()?;
            members.push(member);
        }
        let mut cluster = Cluster { members, certificates, network };
        cluster.introduce();
        Ok(cluster)
    }

    /// Lists all members in the `--initial-cluster` of each. Call it again after a change of a name or a peer URL.
    pub fn introduce(&mut self) {
        let entries: Vec<String> = self.members.iter().map(Member::entry).collect();
        self.members.iter_mut().for_each(|member| member.initial_cluster.clone_from(&entries));
    }

    /// Starts every member. Does not wait until they serve.
    pub fn start_all(&mut self) -> Result<()> {
        self.members.iter_mut().try_for_each(Member::start)
    }

    /// Stops one member after the other with SIGTERM.
    pub fn stop_all(&mut self) -> Result<()> {
        self.members.iter_mut().try_for_each(Member::stop)
    }

    /// See [`Member::wait_healthy`].
    pub fn wait_healthy(&mut self) -> Result<()> {
        self.members.iter_mut().try_for_each(Member::wait_healthy)
    }

    /// Waits until a running member leads, and returns its index. No member may be paused.
    pub fn leader(&mut self) -> Result<usize> {
        let leads = |member: &mut Member| {
            member.is_running()
                && member.metrics().is_ok_and(|page| page.value("etcd_server_is_leader") == Some(1.0))
        };
        crate::wait::until(|| self.members.iter_mut().position(leads).ok_or("no member leads"))
    }

    pub fn client_urls(&self) -> Vec<&str> {
        self.members.iter().map(Member::client_url).collect()
    }
}
