//! The forms of `DOCKER_HOST`.

use std::path::PathBuf;

use crate::Error;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Address {
    Unix(PathBuf),
    Tcp { host: String, port: Option<u16> },
    Ssh(Ssh),
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Ssh {
    pub(crate) user: Option<String>,
    pub(crate) host: String,
    pub(crate) port: Option<u16>,
    /// The daemon's socket on that host. It has no character that a shell would interpret.
    pub(crate) socket: Option<String>,
}

impl Address {
    pub(crate) fn parse(url: &str) -> Result<Self, Error> {
        let address = match url.trim().split_once("://").unwrap_or(("tcp", url.trim())) {
            ("unix", path) if !path.is_empty() => Some(Self::Unix(path.into())),
            ("tcp", rest) => host_and_port(rest).map(|(host, port)| Self::Tcp { host, port }),
            ("ssh", rest) => ssh(rest),
            _ => None,
        };
        // A password may precede the host.
        let shown = url.rsplit_once('@').map_or(url.to_owned(), |(_, rest)| format!("…@{rest}"));
        address.ok_or(Error::Address(shown))
    }

    /// The header `Host`.
    pub(crate) fn authority(&self) -> String {
        let Self::Tcp { host, port } = self else { return "localhost".to_owned() };
        let port = port.map_or_default(|port| format!(":{port}"));
        if host.contains(':') { format!("[{host}]{port}") } else { format!("{host}{port}") }
    }
}

fn ssh(text: &str) -> Option<Address> {
    let (user, rest) =
        text.rsplit_once('@').map_or((None, text), |(user, rest)| (Some(user), rest));
    let (rest, path) = rest.split_once('/').unwrap_or((rest, ""));
    if !path.chars().all(|it| it.is_alphanumeric() || "-_./".contains(it)) {
        return None;
    }
    let socket = (!path.is_empty()).then(|| format!("/{path}"));
    let (host, port) = host_and_port(rest)?;
    // A colon would begin a password.
    let is_name = |user: &str| !user.is_empty() && !user.contains(':');
    user.is_none_or(is_name)
        .then(|| Address::Ssh(Ssh { user: user.map(str::to_owned), host, port, socket }))
}

fn host_and_port(text: &str) -> Option<(String, Option<u16>)> {
    let text = text.trim_end_matches('/');
    let (host, port) = match text.rsplit_once(':') {
        Some((host, port)) if !text.ends_with(']') => (host, Some(port.parse().ok()?)),
        _ => (text, None),
    };
    let host =
        if host.is_empty() && port.is_some() { "localhost" } else { host.trim_matches(['[', ']']) };
    let is_plain = host.chars().all(|it| it.is_alphanumeric() || "-_.:%".contains(it));
    (is_plain && !host.is_empty() && !host.starts_with('-')).then(|| (host.to_owned(), port))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_the_forms_of_docker_host() {
        let tcp = |host: &str, port| Address::Tcp { host: host.into(), port };
        for (url, expected) in [
            ("unix:///a b", Address::Unix("/a b".into())),
            ("tcp://a:1/", tcp("a", Some(1))),
            ("a", tcp("a", None)),
            (":1", tcp("localhost", Some(1))),
            ("tcp://[::1]", tcp("::1", None)),
            (
                "ssh://me@[::1]:2/a",
                Address::Ssh(Ssh {
                    user: Some("me".into()),
                    host: "::1".into(),
                    port: Some(2),
                    socket: Some("/a".into()),
                }),
            ),
        ] {
            assert_eq!(Address::parse(url).ok(), Some(expected), "{url}");
        }
        for url in [
            "unix://",
            "/run/a.sock",
            "http://a",
            "a:65536",
            "ssh://",
            "ssh://-V",
            "ssh://a/b;c",
            "ssh://me:secret@a",
        ] {
            assert!(Address::parse(url).is_err(), "{url}");
        }
    }
}
