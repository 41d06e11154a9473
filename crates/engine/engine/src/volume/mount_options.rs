//! The local driver's options: `type`, `device` and `o`, as for mount(8).

use std::collections::HashMap;
use std::net::{IpAddr, ToSocketAddrs};
use std::path::Path;

use nix::mount::MsFlags;
use swarm_base::error::{Error, Result};
use swarm_files::mount_flags::MountFlags;

const KNOWN: [&str; 3] = ["type", "device", "o"];

/// A mount for a volume's directory.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct MountOptions {
    pub(super) kind: String,
    pub(super) device: String,
    pub(super) flags: MsFlags,
    pub(super) propagation: Option<MsFlags>,
    /// The options that the file system reads itself.
    pub(super) data: Vec<String>,
}

impl MountOptions {
    /// Parses the options; returns `None` for a volume that is a plain directory.
    pub(super) fn parse(options: &HashMap<String, String>) -> Result<Option<Self>> {
        if let Some(unknown) = options.keys().filter(|key| !KNOWN.contains(&key.as_str())).min() {
            if unknown == "size" {
                return Err(Error::invalid("quota size requested but no quota support"));
            }
            return Err(Error::invalid(format!("invalid option: \"{unknown}\"")));
        }
        let option = |key: &str| options.get(key).map_or_default(String::as_str);
        if options.is_empty() {
            return Ok(None);
        }
        let MountFlags { flags, propagation, data } = MountFlags::parse(words(option("o")));
        let mut mount = Self {
            kind: option("type").to_owned(),
            device: option("device").to_owned(),
            flags,
            propagation,
            data,
        };
        // A bind mount needs no type; every other mount needs both (moby: local driver's mandatory options).
        if mount.flags.contains(MsFlags::MS_BIND) {
            mount.kind = "none".to_owned();
        }
        for (required, value) in [("device", &mount.device), ("type", &mount.kind)] {
            if value.is_empty() {
                return Err(Error::invalid(format!("missing required option: \"{required}\"")));
            }
        }
        Ok(Some(mount))
    }

    /// The mount with the address of its NFS or CIFS server in `addr`, since the kernel looks up no names. Without
    /// that option, the server is the one that the device names.
    pub(super) fn resolved(&self, look_up: impl Fn(&str) -> Result<IpAddr>) -> Result<Self> {
        let in_device = match self.kind.as_str() {
            "nfs" | "nfs4" => self.device.split_once(":/").map(|(host, _)| host),
            "cifs" | "smb3" => self.device.strip_prefix("//").and_then(|it| it.split('/').next()),
            _ => return Ok(self.clone()),
        };
        let mut mount = self.clone();
        let is_address = |word: &String| word.starts_with("addr=") || word.starts_with("ip=");
        if let Some(host) = in_device.filter(|host| !host.is_empty())
            && !mount.data.iter().any(is_address)
        {
            mount.data.push(format!("addr={}", host.trim_matches(['[', ']'])));
        }
        for word in &mut mount.data {
            if let Some(host) = word.strip_prefix("addr=")
                && host.parse::<IpAddr>().is_err()
            {
                *word = format!("addr={}", look_up(host)?);
            }
        }
        Ok(mount)
    }

    /// The call in Docker's words, without passwords: it ends up in the status of tasks.
    pub(super) fn describe(&self, target: &Path) -> String {
        let mut text = format!("mount {}:{}", self.device, target.display());
        if !self.flags.is_empty() {
            text.push_str(&format!(", flags: {:#x}", self.flags.bits()));
        }
        let shown = |word: &String| match word.split_once('=') {
            Some((key, _)) if is_password(word) => format!("{key}=********"),
            _ => word.clone(),
        };
        if !self.data.is_empty() {
            let data: Vec<String> = self.data.iter().map(shown).collect();
            text.push_str(&format!(", data: {}", data.join(",")));
        }
        text
    }
}

/// `pass`, `password` and `password2` of CIFS, `secret` of Ceph, and CIFS's `user=name%password`.
fn is_password(word: &str) -> bool {
    word.starts_with("pass")
        || word.starts_with("secret=")
        || (word.starts_with("user") && word.contains('%'))
}

/// Splits `o` at commas. In a password, two commas stand for one, and spaces count.
fn words(options: &str) -> Vec<String> {
    let mut words = Vec::new();
    let mut parts = options.split(',').peekable();
    while let Some(part) = parts.next() {
        let mut word = part.trim_start().to_owned();
        if !is_password(&word) {
            word.truncate(word.trim_end().len());
        }
        while is_password(&word) && parts.next_if_eq(&"").is_some() {
            word.extend(parts.next().map(|rest| format!(",,{rest}")));
        }
        words.extend((!word.is_empty()).then_some(word));
    }
    words
}

/// The address of a server. Prefers IPv4, as Docker does.
pub(super) fn look_up(host: &str) -> Result<IpAddr> {
    let addresses = (host, 0).to_socket_addrs().map_err(|e| {
        Error::system(format!("error resolving passed in network volume address: {host}: {e}"))
            .with_source(e)
    })?;
    let address = addresses.map(|address| address.ip()).min_by_key(IpAddr::is_ipv6);
    address.ok_or_else(|| Error::system(format!("no address for network volume server {host}")))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(options: &[(&str, &str)]) -> Result<Option<MountOptions>> {
        let options = options.iter().map(|(k, v)| ((*k).to_owned(), (*v).to_owned())).collect();
        MountOptions::parse(&options)
    }

    fn mount(kind: &str, device: &str, o: &str) -> MountOptions {
        let parsed = parse(&[("type", kind), ("device", device), ("o", o)]).expect("valid");
        parsed.expect("a mount").resolved(|_| Ok([10, 0, 0, 9].into())).expect("an address")
    }

    #[test]
    fn options_become_a_mount() {
        for (kind, device, o, expect) in [
            ("tmpfs", "tmpfs", "size=1m, uid=7,nosuid", ", flags: 0x2, data: size=1m,uid=7"),
            ("", "/srv", "bind,ro", ", flags: 0x1001"),
            ("none", "/srv", "ro,bind,rw,norelatime,rshared,", ", flags: 0x1000"),
            ("nfs", ":/x", "addr=10.0.0.1,rw", ", data: addr=10.0.0.1"),
            ("nfs", ":/x", "addr=nas,nfsvers=4", ", data: addr=10.0.0.9,nfsvers=4"),
            ("nfs4", "nas:/x", "soft", ", data: soft,addr=10.0.0.9"),
            ("nfs", "[fd00::1]:/x", "", ", data: addr=fd00::1"),
            (
                "cifs",
                "//nas/x",
                "password=a,,b,vers=3",
                ", data: password=********,vers=3,addr=10.0.0.9",
            ),
            ("cifs", "//nas/x", "ip=10.0.0.1,user=a%b", ", data: ip=10.0.0.1,user=********"),
        ] {
            let described = mount(kind, device, o).describe(Path::new("/v"));
            assert_eq!(described, format!("mount {device}:/v{expect}"), "{o}");
        }
        assert_eq!(mount("cifs", "/", "pass=a,,,,b ,x").data, ["pass=a,,,,b ", "x"]);
        let shared = MsFlags::MS_SHARED | MsFlags::MS_REC;
        assert_eq!(mount("none", "/srv", "bind,rshared").propagation, Some(shared));
    }

    #[test]
    fn incomplete_options_are_refused() {
        assert_eq!(parse(&[]).expect("a plain directory"), None);
        for (option, expect) in [
            (("foo", "1"), "invalid option: \"foo\""),
            (("size", "1G"), "quota size requested but no quota support"),
            (("type", "tmpfs"), "missing required option: \"device\""),
            (("device", "tmpfs"), "missing required option: \"type\""),
        ] {
            assert_eq!(parse(&[option]).expect_err("refused").to_string(), expect);
        }
    }
}
