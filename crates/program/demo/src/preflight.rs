//! Checks that this machine has what the demonstration needs, and reports everything that is missing before anything
//! changes.

use std::fs;

use anyhow::{Context as _, bail};
use nix::mount::{MsFlags, mount};
use nix::sched::{CloneFlags, unshare};
use swarm_network::nft;

use super::cgroups;
use super::init::on_temporary_thread;

/// Capabilities by their bit in /proc/self/status (capabilities(7)).
const CAPABILITIES: [(&str, u32); 2] = [("CAP_NET_ADMIN", 12), ("CAP_SYS_ADMIN", 21)];

/// Fails with a list of everything that is missing.
pub(crate) fn check() -> anyhow::Result<()> {
    let mut missing = missing_privileges();
    if missing.is_empty() {
        missing.extend(missing_features());
    }
    if !missing.is_empty() {
        bail!("the demonstration can't run here:\n  - {}", missing.join("\n  - "));
    }
    Ok(())
}

fn missing_privileges() -> Vec<String> {
    if !nix::unistd::geteuid().is_root() {
        return vec!["it needs root to create hosts and containers: run it with sudo".to_owned()];
    }
    let status = fs::read_to_string("/proc/self/status").unwrap_or_default();
    let has = effective_capabilities(&status);
    CAPABILITIES
        .iter()
        .filter(|(_, bit)| has & (1 << bit) == 0)
        .map(|(name, _)| {
            format!("it needs the capability {name}, which root lacks here (in a container?)")
        })
        .collect()
}

fn effective_capabilities(status: &str) -> u64 {
    let line = status.lines().find_map(|line| line.strip_prefix("CapEff:"));
    line.and_then(|hex| u64::from_str_radix(hex.trim(), 16).ok()).unwrap_or(0)
}

fn missing_features() -> Vec<String> {
    let checks = [
        ("nftables", packet_rules()),
        ("overlayfs", overlay()),
        ("cgroups", cgroups::available().then_some(()).context("no hierarchy is mounted")),
    ];
    let missing = checks.into_iter().filter_map(|(what, result)| {
        result.err().map(|error| format!("it needs {what}: {error:#}"))
    });
    missing.collect()
}

/// Tests both the command and the kernel's support, in a temporary network namespace.
fn packet_rules() -> anyhow::Result<()> {
    on_temporary_thread(|| {
        unshare(CloneFlags::CLONE_NEWNET)?;
        Ok(nft::apply("add table ip probe\n")?)
    })
}

/// Tests whether the directory for temporary files supports overlays, in a temporary mount namespace.
fn overlay() -> anyhow::Result<()> {
    let parent = std::env::temp_dir();
    let directory = nix::unistd::mkdtemp(&parent.join("swarm-probe-XXXXXX"))?;
    let mounted = on_temporary_thread(|| {
        // By default, threads share their root and working directories.
        unshare(CloneFlags::CLONE_FS | CloneFlags::CLONE_NEWNS)?;
        let private = MsFlags::MS_REC | MsFlags::MS_PRIVATE;
        mount(None::<&str>, "/", None::<&str>, private, None::<&str>)?;
        for name in ["lower", "upper", "work", "merged"] {
            fs::create_dir(directory.join(name))?;
        }
        let at = |name: &str| directory.join(name).display().to_string();
        let options =
            format!("lowerdir={},upperdir={},workdir={}", at("lower"), at("upper"), at("work"));
        mount(
            Some("overlay"),
            &directory.join("merged"),
            Some("overlay"),
            MsFlags::empty(),
            Some(options.as_str()),
        )?;
        Ok(())
    });
    let removed = fs::remove_dir_all(&directory);
    mounted.with_context(|| {
        format!(
            "an overlay can't be mounted in {} (set TMPDIR to use another directory)",
            parent.display()
        )
    })?;
    Ok(removed?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reads_capabilities() {
        for (status, expect) in [
            ("Name:\tx\nCapEff:\t0000000000201000\n", (1 << 21) | (1 << 12)),
            ("CapPrm:\tffff\n", 0),
            ("CapEff:\tnone\n", 0),
        ] {
            assert_eq!(effective_capabilities(status), expect, "{status}");
        }
    }
}
