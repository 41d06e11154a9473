//! The names of a container in a list.
//!
//! Each name begins with the container's node, as in `/node1/web`. From version 29.4 on, `docker ps` takes such a name
//! for that of a link, and shows nothing if there is no other. Earlier versions would prefer a name without the node.

use http::HeaderMap;
use http::header::USER_AGENT;

/// Which names a client gets.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum ListedNames {
    WithNode,
    /// The container's own name follows the others once more, without the node.
    AlsoWithoutNode,
}

impl ListedNames {
    pub(super) fn for_client(headers: &HeaderMap) -> Self {
        if docker_version(headers) >= Some((29, 4)) {
            Self::AlsoWithoutNode
        } else {
            Self::WithNode
        }
    }

    /// Converts the names that an engine lists.
    pub(super) fn of(self, node: &str, names: &[&str]) -> Vec<String> {
        let is_own = |name: &&&str| !name.trim_start_matches('/').contains('/');
        let plain = names.iter().find(is_own).filter(|_| self == Self::AlsoWithoutNode);
        let with_node = names.iter().map(|name| format!("/{node}{name}"));
        with_node.chain(plain.map(|name| (*name).to_owned())).collect()
    }
}

/// The major and minor version of the `docker` command; `None` for other clients.
fn docker_version(headers: &HeaderMap) -> Option<(u32, u32)> {
    let version = headers.get(USER_AGENT)?.to_str().ok()?.strip_prefix("Docker-Client/")?;
    let mut numbers = version.split('.').map(|number| number.parse().ok());
    numbers.next()?.zip(numbers.next()?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_recent_docker_gets_a_name_without_the_node() {
        for (agent, last) in [
            ("Docker-Client/29.4.0 (linux)", "/db"),
            ("Docker-Client/29.10.1 (linux)", "/db"),
            ("Docker-Client/30.0.0-rc.1 (darwin)", "/db"),
            ("Docker-Client/29.3.1 (linux)", "/n/db"),
            ("Docker-Client/20.10.24+dfsg1 (linux)", "/n/db"),
            ("Docker-Client/dev (linux)", "/n/db"),
            ("docker-sdk-python/30.1.0", "/n/db"),
        ] {
            let headers = HeaderMap::from_iter([(USER_AGENT, agent.parse().expect("a header"))]);
            let names = ListedNames::for_client(&headers).of("n", &["/web/link", "/db"]);
            assert_eq!(names[..2], ["/n/web/link", "/n/db"], "{agent}");
            assert_eq!(names.last().expect("a name"), last, "{agent}");
        }
    }
}
