//! Endpoints that Docker's API has and standalone Swarm lacks: the original's 404, with a message that says what is
//! missing.

/// Paths without their version, each including everything below it, and what uses them. An asterisk matches any part.
const LACKING: [(&str, Lack); 18] = [
    ("/system/df", Lack::Command("docker system df")),
    ("/containers/prune", Lack::Command("docker container prune")),
    ("/images/prune", Lack::Command("docker image prune")),
    ("/networks/prune", Lack::Command("docker network prune")),
    ("/volumes/prune", Lack::Command("docker volume prune")),
    ("/build/prune", Lack::Command("docker builder prune")),
    ("/plugins", Lack::Command("docker plugin")),
    ("/containers/*/checkpoints", Lack::Command("docker checkpoint")),
    ("/distribution", Lack::Command("asking a registry about an image")),
    ("/swarm/init", Lack::SwarmMode("docker swarm init")),
    ("/swarm/join", Lack::SwarmMode("docker swarm join")),
    ("/swarm/leave", Lack::SwarmMode("docker swarm leave")),
    ("/swarm", Lack::SwarmMode("docker swarm")),
    ("/nodes", Lack::SwarmMode("docker node")),
    // `docker stack` uses these too.
    ("/services", Lack::SwarmMode("docker service (and docker stack)")),
    ("/tasks", Lack::SwarmMode("docker service ps (and docker stack ps)")),
    ("/secrets", Lack::SwarmMode("docker secret")),
    ("/configs", Lack::SwarmMode("docker config")),
];

/// Why an endpoint does not exist.
#[derive(Debug, Clone, Copy)]
enum Lack {
    /// Standalone Swarm never had it.
    Command(&'static str),
    /// It belongs to swarm mode.
    SwarmMode(&'static str),
}

/// The message for a path that does not exist here; none if Docker's API does not have it either.
pub(super) fn lacking(path: &str) -> Option<String> {
    let (_, lack) = LACKING.iter().find(|(pattern, _)| is_at(pattern, path))?;
    Some(match lack {
        Lack::Command(what) => {
            format!("{what} is not supported by standalone Swarm: ask an engine itself")
        }
        Lack::SwarmMode(what) => format!(
            "{what} is not supported by standalone Swarm: it belongs to swarm mode, which a `swarm daemon` has"
        ),
    })
}

/// Whether a path matches the pattern or is below it.
fn is_at(pattern: &str, path: &str) -> bool {
    let is_end = |rest: &str| rest.is_empty() || rest.starts_with('/');
    match pattern.split_once('*') {
        None => path.strip_prefix(pattern).is_some_and(is_end),
        Some((begin, end)) => path
            .strip_prefix(begin)
            .and_then(|rest| rest.split_once(end))
            .is_some_and(|(name, rest)| !name.is_empty() && is_end(rest)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_missing_is_named() {
        let swarm_mode = "belongs to swarm mode, which a `swarm daemon` has";
        for (path, expect) in [
            ("/system/df", Some("docker system df is not supported by standalone Swarm")),
            ("/containers/prune", Some("docker container prune is not supported")),
            ("/plugins", Some("docker plugin is not supported")),
            ("/plugins/a/b/enable", Some("docker plugin is not supported")),
            ("/containers/node-1/web/checkpoints/c", Some("docker checkpoint is not")),
            ("/distribution/alpine/json", Some("asking a registry about an image is not")),
            ("/swarm/init", Some("docker swarm init is not supported by standalone Swarm: it")),
            ("/swarm/unlockkey", Some("docker swarm is not supported by standalone Swarm: it")),
            ("/nodes", Some(swarm_mode)),
            ("/services/create", Some(swarm_mode)),
            ("/secrets", Some("docker secret is not supported")),
            ("/servicesx", None),
            ("/containers/checkpoints", None),
            ("/containers/a/checkpointsx", None),
            ("/nope", None),
            ("/", None),
        ] {
            let said = lacking(path);
            match expect {
                Some(expect) => assert!(said.is_some_and(|said| said.contains(expect)), "{path}"),
                None => assert_eq!(said, None, "{path}"),
            }
        }
    }
}
