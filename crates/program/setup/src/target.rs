//! A machine as the user names it on the command line.

use std::fmt;
use std::net::Ipv6Addr;
use std::str::FromStr;

/// `[USER@]HOST[:PORT]`, with or without `ssh://`. The host may be an alias in the user's configuration of `ssh`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Target {
    pub(crate) user: Option<String>,
    pub(crate) host: String,
    pub(crate) port: Option<u16>,
}

#[derive(Debug, thiserror::Error)]
#[error("expected [USER@]HOST[:PORT], such as root@node1")]
pub(crate) struct InvalidTarget;

impl Target {
    /// The address for `docker --host`.
    pub(crate) fn url(&self) -> String {
        format!("ssh://{self}")
    }

    /// The machine of a context's address, which may end with the path of a socket.
    pub(crate) fn of_url(url: &str) -> Option<Self> {
        url.strip_prefix("ssh://")?.split('/').next()?.parse().ok()
    }
}

impl FromStr for Target {
    type Err = InvalidTarget;

    fn from_str(text: &str) -> Result<Self, InvalidTarget> {
        let text = text.trim_prefix("ssh://");
        let (user, place) = match text.rsplit_once('@') {
            Some((user, place)) => (Some(user), place),
            None => (None, text),
        };
        let (host, port) = match place.rsplit_once(':') {
            Some((host, port)) if !place.ends_with(']') && place.parse::<Ipv6Addr>().is_err() => {
                (host, Some(port.parse().map_err(|_| InvalidTarget)?))
            }
            _ => (place, None),
        };
        let host = host.trim_matches(['[', ']']);
        let is_host = is_name(host) || host.parse::<Ipv6Addr>().is_ok();
        if !is_host || !user.is_none_or(is_name) {
            return Err(InvalidTarget);
        }
        Ok(Self { user: user.map(str::to_owned), host: host.to_owned(), port })
    }
}

/// Whether a text is neither an option of `ssh` nor something that a URL or a shell would interpret.
fn is_name(text: &str) -> bool {
    let is_plain = text.chars().all(|it| it.is_ascii_alphanumeric() || "-_.".contains(it));
    is_plain && !text.is_empty() && !text.starts_with('-')
}

impl fmt::Display for Target {
    fn fmt(&self, output: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(user) = &self.user {
            write!(output, "{user}@")?;
        }
        if self.host.contains(':') {
            write!(output, "[{}]", self.host)?;
        } else {
            output.write_str(&self.host)?;
        }
        self.port.map_or(Ok(()), |port| write!(output, ":{port}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_what_users_give_to_ssh() {
        for (text, expect) in [
            ("a", Some("ssh://a")),
            ("root@a.example:22", Some("ssh://root@a.example:22")),
            ("ssh://me@a", Some("ssh://me@a")),
            ("root@2001:db8::1", Some("ssh://root@[2001:db8::1]")),
            ("[::1]:2222", Some("ssh://[::1]:2222")),
            ("", None),
            ("root@", None),
            ("root@a,root@b", None),
            ("root:secret@a", None),
            ("-oProxyCommand=x", None),
            ("a:port", None),
            ("tcp://a:2375", None),
        ] {
            let url = text.parse().ok().as_ref().map(Target::url);
            assert_eq!(url.as_deref(), expect, "{text}");
        }
        assert_eq!(Target::of_url("ssh://me@a/run/swarm.sock"), "me@a".parse().ok());
    }
}
