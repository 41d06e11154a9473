//! Which clients may connect over TCP, and where the TLS files are: evaluates `--tls`, `--tlsverify` and
//! `DOCKER_TLS_VERIFY` by dockerd's rules.
//!
//! TLS includes the verification of clients, unless `--tlsverify=false` turns it off.

use std::ffi::OsString;
use std::path::{Path, PathBuf};

use swarm_api::{ClientCertificates, TlsFiles};

use super::flags::Flags;

/// Any value but an empty one enables the verification of clients.
pub(crate) const VERIFY_VARIABLE: &str = "DOCKER_TLS_VERIFY";
/// The directory of the TLS files that no flag names.
const DIRECTORY_VARIABLE: &str = "DOCKER_CERT_PATH";
const DAEMON_DIRECTORY: &str = "/etc/docker";
/// The client's directory, which dockerd searches as well.
const CONFIG_VARIABLE: &str = "DOCKER_CONFIG";
const CONFIG_DIRECTORY: &str = ".docker";
const FILES: [&str; 3] = ["ca.pem", "cert.pem", "key.pem"];

/// Which clients may connect over TCP.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Access {
    /// All, without encryption.
    Plain,
    /// All, over TLS.
    Encrypted,
    /// Those with a certificate from the CA, over TLS.
    Verified,
}

impl Access {
    /// What the flags and the environment ask for.
    pub(crate) fn of(flags: &Flags, env: impl Fn(&str) -> Option<OsString>) -> Self {
        let is_verify_set = env(VERIFY_VARIABLE).is_some_and(|value| !value.is_empty());
        let with_tls = flags.tlsverify.is_some() || is_verify_set || flags.tls.unwrap_or_default();
        match (with_tls, flags.tlsverify.unwrap_or(true)) {
            (false, _) => Self::Plain,
            (true, false) => Self::Encrypted,
            (true, true) => Self::Verified,
        }
    }

    /// Whether clients need a certificate; none without TLS.
    pub(crate) fn certificates(self) -> Option<ClientCertificates> {
        match self {
            Self::Plain => None,
            Self::Encrypted => Some(ClientCertificates::NotAsked),
            Self::Verified => Some(ClientCertificates::Required),
        }
    }

    /// dockerd's warning in `docker info` about an address that is open to all clients.
    pub(crate) fn warning(self, address: &str) -> Option<String> {
        let how = match self {
            Self::Plain => format!("http://{address} without encryption"),
            Self::Encrypted => format!("https://{address} without TLS client verification"),
            Self::Verified => return None,
        };
        Some(format!(
            "WARNING: API is accessible on {how}.
         Access to the remote API is equivalent to root access on the host. Refer
         to the 'Docker daemon attack surface' section in the documentation for
         more information: https://docs.docker.com/go/attack-surface/"
        ))
    }
}

/// The TLS files: those that the flags name, and the others from one directory.
pub(crate) fn files(
    flags: &Flags,
    env: impl Fn(&str) -> Option<OsString>,
    is_there: impl Fn(&Path) -> bool,
) -> TlsFiles {
    let directory = directory(env, is_there);
    let file =
        |given: &Option<PathBuf>, name: &str| given.clone().unwrap_or_else(|| directory.join(name));
    let [ca_cert, cert, key] = FILES;
    TlsFiles {
        ca_cert: file(&flags.tlscacert, ca_cert),
        cert: file(&flags.tlscert, cert),
        key: file(&flags.tlskey, key),
    }
}

/// The directory of the TLS files. All three come from the same one: one directory's CA with another's certificate
/// could admit unintended clients.
fn directory(env: impl Fn(&str) -> Option<OsString>, is_there: impl Fn(&Path) -> bool) -> PathBuf {
    let path = |name: &str| env(name).filter(|value| !value.is_empty()).map(PathBuf::from);
    let daemons = || {
        let directory = PathBuf::from(DAEMON_DIRECTORY);
        FILES.iter().any(|name| is_there(&directory.join(name))).then_some(directory)
    };
    let clients = || {
        let home = || path("HOME").or_else(std::env::home_dir).unwrap_or_else(|| "/".into());
        path(CONFIG_VARIABLE).unwrap_or_else(|| home().join(CONFIG_DIRECTORY))
    };
    path(DIRECTORY_VARIABLE).or_else(daemons).unwrap_or_else(clients)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::flags::parsed;

    fn env(values: &'static str) -> impl Fn(&str) -> Option<OsString> {
        move |name| {
            let mut pairs = values.split(' ').filter_map(|pair| pair.split_once('='));
            pairs.find(|(own, _)| *own == name).map(|(_, value)| value.into())
        }
    }

    #[test]
    fn access_follows_dockerds_rules() {
        use Access::{Encrypted, Plain, Verified};
        for (arguments, variables, expect) in [
            ("", "", Plain),
            ("--tls=false", "", Plain),
            ("--tls", "", Verified),
            ("--tls=true", "", Verified),
            ("--tlsverify", "", Verified),
            ("--tlsverify=true --tls=false", "", Verified),
            ("--tlsverify=false", "", Encrypted),
            ("--tlsverify=false --tls", "", Encrypted),
            ("--tlsverify=false --tls=false", "", Encrypted),
            ("--tlsverify=0", "", Encrypted),
            ("", "DOCKER_TLS_VERIFY=1", Verified),
            ("", "DOCKER_TLS_VERIFY=0", Verified),
            ("", "DOCKER_TLS_VERIFY=", Plain),
            ("--tls=false", "DOCKER_TLS_VERIFY=1", Verified),
            ("--tlsverify=false", "DOCKER_TLS_VERIFY=1", Encrypted),
        ] {
            let flags = parsed(arguments).expect("flags");
            assert_eq!(Access::of(&flags, env(variables)), expect, "{arguments} {variables}");
        }
    }

    #[test]
    fn files_come_from_one_directory() {
        for (arguments, variables, existing, expect) in [
            (
                "",
                "HOME=/root",
                "",
                "/root/.docker/ca.pem /root/.docker/cert.pem /root/.docker/key.pem",
            ),
            ("", "HOME=/root DOCKER_CONFIG=/c", "", "/c/ca.pem /c/cert.pem /c/key.pem"),
            (
                "",
                "HOME=/root",
                "/etc/docker/key.pem",
                "/etc/docker/ca.pem /etc/docker/cert.pem /etc/docker/key.pem",
            ),
            ("", "DOCKER_CERT_PATH=/d", "/etc/docker/key.pem", "/d/ca.pem /d/cert.pem /d/key.pem"),
            ("--tlscert=/x --tlskey='/y'", "DOCKER_CERT_PATH=/d", "", "/d/ca.pem /x /y"),
        ] {
            let flags = parsed(arguments).expect("flags");
            let files = files(&flags, env(variables), |path| path == Path::new(existing));
            let found =
                [files.ca_cert, files.cert, files.key].map(|path| path.display().to_string());
            assert_eq!(found.join(" "), expect, "{arguments} {variables}");
        }
    }

    #[test]
    fn info_warns_if_all_clients_may_connect() {
        for (access, expect) in [
            (Access::Plain, "WARNING: API is accessible on http://a:1 without encryption.\n"),
            (
                Access::Encrypted,
                "WARNING: API is accessible on https://a:1 without TLS client verification.\n",
            ),
            (Access::Verified, ""),
        ] {
            let warning = access.warning("a:1").unwrap_or_default();
            assert!(
                warning.starts_with(expect) && warning.is_empty() == expect.is_empty(),
                "{warning}"
            );
        }
    }
}
