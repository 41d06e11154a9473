//! Checks `--cluster-store`, `--cluster-advertise` and `--cluster-store-opt`, with dockerd's errors.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Context as _, anyhow, bail};
use swarm_kv_overlay::Config;

use crate::Flags;

const OPTIONS: [&str; 6] = [PATH, "kv.cacertfile", "kv.certfile", "kv.keyfile", HEARTBEAT, TTL];
const PATH: &str = "kv.path";
const HEARTBEAT: &str = "discovery.heartbeat";
const TTL: &str = "discovery.ttl";

/// dockerd's defaults.
const PATH_DEFAULT: &str = "docker/nodes";
const HEARTBEAT_DEFAULT: Duration = Duration::from_secs(20);
const HEARTBEATS_PER_TTL: u32 = 3;
/// Consul's longest session.
const SECONDS_MAX: u64 = 86_400;

/// The daemon's cluster store, if it has one. This does not connect to it.
pub(crate) fn config(flags: &Flags) -> anyhow::Result<Option<Config>> {
    parse(&flags.cluster_store, &flags.cluster_advertise, &flags.cluster_store_options)
}

fn parse(url: &str, advertise: &str, options: &[String]) -> anyhow::Result<Option<Config>> {
    if url.is_empty() {
        let flag = match (advertise, options) {
            ("", []) => return Ok(None),
            ("", _) => "--cluster-store-opt",
            _ => "--cluster-advertise",
        };
        bail!(
            "invalid cluster configuration. {flag} must be accompanied by --cluster-store configuration"
        );
    }
    let advertise = (!advertise.is_empty()).then(|| address(advertise)).transpose();
    let advertise =
        advertise.map_err(|error| anyhow!("discovery advertise parsing failed ({error})"))?;
    let config = open(url, advertise, options);
    config.map(Some).map_err(|error| anyhow!("discovery initialization failed ({error:#})"))
}

fn open(url: &str, advertise: Option<SocketAddr>, options: &[String]) -> anyhow::Result<Config> {
    let option = |text: &String| {
        let known = text.split_once('=').filter(|(name, _)| OPTIONS.contains(name));
        let (name, value) = known.with_context(|| {
            format!(
                "invalid --cluster-store-opt {text}: expected NAME=VALUE with one of {}",
                OPTIONS.join(", ")
            )
        })?;
        Ok((name.to_owned(), value.to_owned()))
    };
    let options: BTreeMap<String, String> =
        options.iter().map(option).collect::<anyhow::Result<_>>()?;
    let (address, prefix) = swarm_kv::store_of_url(url, &options)?;
    let (heartbeat, ttl) = match (seconds(&options, HEARTBEAT)?, seconds(&options, TTL)?) {
        (Some(heartbeat), Some(ttl)) if ttl <= heartbeat => {
            bail!("discovery.ttl timer must be greater than discovery.heartbeat")
        }
        (heartbeat, Some(ttl)) => (heartbeat.unwrap_or(ttl / HEARTBEATS_PER_TTL), ttl),
        (heartbeat, None) => {
            let heartbeat = heartbeat.unwrap_or(HEARTBEAT_DEFAULT);
            (heartbeat, heartbeat * HEARTBEATS_PER_TTL)
        }
    };
    let path = options.get(PATH).map(|path| path.trim_matches('/')).filter(|path| !path.is_empty());
    let nodes_path = format!("{prefix}{}", path.unwrap_or(PATH_DEFAULT));
    let store = swarm_kv::open_documents(&address).map_err(|error| anyhow!("{error}"))?;
    Ok(Config { store, prefix, nodes_path, advertise, heartbeat, ttl })
}

fn seconds(options: &BTreeMap<String, String>, name: &str) -> anyhow::Result<Option<Duration>> {
    let read = |text: &String| {
        let seconds = text.parse().ok().filter(|seconds| (1..=SECONDS_MAX).contains(seconds));
        seconds.map(Duration::from_secs).with_context(|| {
            format!("{name} must be positive: a number of seconds up to {SECONDS_MAX}")
        })
    };
    options.get(name).map(read).transpose()
}

/// An address with a port, or the first IPv4 address of an interface with a port.
fn address(text: &str) -> anyhow::Result<SocketAddr> {
    let invalid = |problem| anyhow!("invalid --cluster-advertise configuration: {text}: {problem}");
    if let Ok(address) = text.parse::<SocketAddr>() {
        let is_usable = !address.ip().is_unspecified() && !address.ip().is_multicast();
        return is_usable.then_some(address).ok_or_else(|| invalid("not the address of a host"));
    }
    let (name, port) = text.rsplit_once(':').ok_or_else(|| invalid("missing port in address"))?;
    let port: u16 = port.parse().map_err(|_| invalid("invalid port"))?;
    let own: Vec<_> = nix::ifaddrs::getifaddrs()?.filter(|it| it.interface_name == name).collect();
    if own.is_empty() {
        bail!(
            "invalid cluster advertise IP address or interface name ({text}) : no such network interface"
        );
    }
    let ip = own.iter().find_map(|it| Some(it.address?.as_sockaddr_in()?.ip()));
    let ip =
        ip.with_context(|| format!("no available advertise IP address in interface ({text})"))?;
    Ok((ip, port).into())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(url: &str, advertise: &str, options: &str) -> anyhow::Result<Option<Config>> {
        parse(url, advertise, &options.split_whitespace().map(str::to_owned).collect::<Vec<_>>())
    }

    #[test]
    fn flags_become_a_configuration() {
        assert!(read("", "", "").expect("valid").is_none());
        for (url, advertise, options, expect) in [
            ("consul://a", "", "", "None docker/nodes 20s 60s"),
            (
                "zk://a,b/p/",
                "lo:2375",
                "discovery.ttl=9",
                "Some(127.0.0.1:2375) p/docker/nodes 3s 9s",
            ),
            (
                "zk://a/p",
                "[fd00::1]:1",
                "kv.path=/n discovery.heartbeat=2",
                "Some([fd00::1]:1) p/n 2s 6s",
            ),
        ] {
            let Config { advertise, nodes_path, heartbeat, ttl, .. } =
                read(url, advertise, options).expect(url).expect(url);
            assert_eq!(format!("{advertise:?} {nodes_path} {heartbeat:?} {ttl:?}"), expect);
        }
    }

    #[test]
    fn errors_name_the_cause() {
        for (url, advertise, options, expect) in [
            ("", "lo:1", "", "--cluster-advertise must be accompanied by --cluster-store"),
            ("", "", "kv.path=a", "--cluster-store-opt must be accompanied by --cluster-store"),
            ("zk://a", "lo", "", "missing port in address"),
            ("zk://a", "lo:x", "", "invalid port"),
            ("zk://a", "0.0.0.0:1", "", "not the address of a host"),
            ("zk://a", "nope0:1", "", "invalid cluster advertise IP address or interface name"),
            ("redis://a", "", "", "discovery service not supported"),
            ("a:1", "", "", "discovery service not supported"),
            ("zk://a", "", "kv.pth=a", "invalid --cluster-store-opt kv.pth=a"),
            ("zk://a", "", "discovery.ttl=0", "discovery.ttl must be positive"),
            ("zk://a", "", "discovery.ttl=2 discovery.heartbeat=2", "must be greater than"),
            ("consul://a", "", "kv.keyfile=k", "give both or none"),
            ("consul://a", "", "kv.cacertfile=/missing", "could not read CA certificate"),
        ] {
            let error = read(url, advertise, options).expect_err(expect).to_string();
            assert!(error.contains(expect), "{error}");
        }
    }
}
