//! Keeps the machine a host on its links while it begins to forward IPv6.
//!
//! The switch for all links also makes each link a router's. The kernel then deletes the routes that advertisements have
//! given, and ignores further ones, unless the link has `accept_ra=2`. Some programs that listen to advertisements look at
//! the link's switch too. But only the switch for all links decides about forwarding, so each link gets its own back.
//!
//! Nothing else may turn on a link's switch, not even that of a bridge: that deletes those routes on all links.

use std::fs;

use parking_lot::Mutex;

use crate::{Error, Result, sysctl};

const DIRECTORY: &str = "/proc/sys/net/ipv6/conf";

/// Calls `turn_on`, which sets the switch for all links. The routes survive a crash at any point.
pub(super) fn keep_during(turn_on: impl FnOnce() -> Result<()>) -> Result<()> {
    // A second caller would take the first one's changes for the user's.
    static CHANGING: Mutex<()> = Mutex::new(());
    let _changing = CHANGING.lock();
    let setting = |link: &str, name: &str| format!("ipv6/conf/{link}/{name}");
    let has = |link: &str, name, value| sysctl::has(&setting(link, name), value);
    // A link may vanish at any time.
    let set = |link: &str, name, value| sysctl::set_if_present(&setting(link, name), value);
    let mut hosts = links()?;
    hosts.retain(|link| has(link, "forwarding", "0"));
    let listeners: Vec<_> = hosts.iter().filter(|link| has(link, "accept_ra", "1")).collect();
    listeners.iter().try_for_each(|link| set(link, "accept_ra", "2"))?;
    let turned_on = turn_on();
    // The kernel answers for the addresses of a routed network only on a router's link.
    let is_proxy = |link: &str| has("all", "proxy_ndp", "1") || has(link, "proxy_ndp", "1");
    for link in hosts.iter().filter(|link| !is_proxy(link)) {
        set(link, "forwarding", "0")?;
        if listeners.contains(&link) {
            set(link, "accept_ra", "1")?;
        }
    }
    turned_on
}

/// The first one is `default`, which stands for the links of the future.
fn links() -> Result<Vec<String>> {
    let entries = fs::read_dir(DIRECTORY)
        .map_err(|source| Error::Setting { path: DIRECTORY.into(), source })?;
    let names = entries.flatten().filter_map(|entry| entry.file_name().into_string().ok());
    let names = names.filter(|name| name != "all" && name != "default");
    Ok(std::iter::once("default".to_owned()).chain(names).collect())
}
