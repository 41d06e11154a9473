//! Learns the nodes of the swarm, and logs in on each. A machine counts as a node only if its daemon has that node's ID.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use anyhow::{Context as _, anyhow, bail, ensure};
use swarm_client::{Client, Endpoint, EndpointFlags, SetupContext};
use swarm_status::Snapshot;

use super::server::Server;
use super::state::{Member, Swarm};
use super::{bullets, has_server, plan, say};
use crate::sudo::Sudo;
use crate::target::Target;

/// A node that has announced a restart is down after 25 s.
const SETTLING_MAX: Duration = Duration::from_secs(30);
const PAUSE: Duration = Duration::from_millis(500);

#[derive(Default)]
struct Logins {
    sudo: Sudo,
    servers: Vec<Server>,
    tried: Vec<Target>,
    failures: Vec<String>,
}

/// What the flags and the current context know of the swarm.
pub(super) enum Directions {
    /// Machines that may be nodes, the managers first.
    Machines(VecDeque<Target>),
    /// A manager that is not reached through SSH.
    Daemon(Box<Endpoint>),
}

impl Directions {
    /// It may ask the managers of a context, and so must not run in a task.
    pub(super) fn find(named: &[Target], daemon: &EndpointFlags) -> anyhow::Result<Self> {
        let endpoint = match daemon.named_endpoint() {
            Err(_) if !named.is_empty() && !daemon.is_given() => {
                return Ok(Self::Machines(VecDeque::new()));
            }
            endpoint => endpoint?,
        };
        let context = endpoint.context_name().map(SetupContext::load).transpose()?;
        let SetupContext { managers, machines } = context.flatten().unwrap_or_default();
        let urls = managers.iter().chain(&machines).map(String::as_str).chain([endpoint.url()]);
        let known: VecDeque<Target> = urls.filter_map(Target::of_url).collect();
        if named.is_empty() && known.is_empty() {
            return Ok(Self::Daemon(Box::new(daemon.endpoint()?)));
        }
        Ok(Self::Machines(known))
    }
}

/// Returns the swarm, and a login for each node that takes part. The swarm is that of the `named` machines, if there
/// are any.
pub(super) async fn all(
    named: &[Target],
    directions: Directions,
) -> anyhow::Result<(Swarm, Vec<Server>)> {
    let mut logins = Logins::default();
    for target in named {
        logins.try_target(target).await?;
    }
    ensure!(
        logins.failures.is_empty(),
        "these machines can't take part:{}",
        bullets(&logins.failures)
    );
    let named_count = logins.servers.len();
    let (swarm, mut known) = match directions {
        Directions::Daemon(endpoint) => (read_directly(&endpoint).await?, VecDeque::new()),
        Directions::Machines(mut known) => (logins.find_swarm(&mut known).await?, known),
    };
    if let Some(stranger) = logins.servers[..named_count].iter().find(|it| is_stranger(it, &swarm))
    {
        bail!("{} is in another swarm than {}", stranger.machine.target, named[0]);
    }
    plan::check_members(&swarm)?;

    while let Some(target) = known.pop_front().filter(|_| !logins.missing(&swarm).is_empty()) {
        logins.try_target(&target).await?;
    }
    logins.servers.retain(|it| !is_stranger(it, &swarm));
    let mut unreached = Vec::new();
    for member in logins.missing(&swarm) {
        let outcome = logins.try_address(&member.address).await?;
        if !has_server(&logins.servers, member) {
            let reason = outcome.unwrap_or_else(|| format!("{} is another node", member.address));
            unreached.push(format!("{}: {reason}", member.name));
        }
    }
    ensure!(
        unreached.is_empty(),
        "can't reach these nodes:{}\nSay how to log in on them, as in \"swarm upgrade USER@HOST\"",
        bullets(&unreached)
    );
    logins.servers.retain(|it| swarm.member(&it.id).is_some_and(Member::takes_part));
    Ok((swarm, logins.servers))
}

fn is_stranger(server: &Server, swarm: &Swarm) -> bool {
    swarm.member(&server.id).is_none()
}

impl Logins {
    /// Returns why the login has failed, if it has. Only the user's Ctrl-C is an error.
    async fn try_target(&mut self, target: &Target) -> anyhow::Result<Option<String>> {
        let prefix = format!("{target}: ");
        if !self.tried.contains(target) {
            self.tried.push(target.clone());
            say(&format!("Logging in as {target}"));
            match Server::connect(target, &mut self.sudo).await {
                Ok(server) if self.servers.iter().any(|it| it.id == server.id) => {}
                Ok(server) => self.servers.push(server),
                Err(error) if self.sudo.was_interrupted() => return Err(error),
                Err(error) => self.failures.push(format!("{prefix}{error:#}")),
            }
        }
        Ok(self.failures.iter().find(|it| it.starts_with(&prefix)).cloned())
    }

    /// Tries a node's address with the user and the port of the first login.
    async fn try_address(&mut self, address: &str) -> anyhow::Result<Option<String>> {
        let Ok(Target { host, .. }) = address.parse() else {
            return Ok(Some("its address is unknown".to_owned()));
        };
        let model = self.servers.first().map(|it| &it.machine);
        let user = model.map(|it| it.user.clone());
        let port = model.and_then(|it| it.target.port);
        self.try_target(&Target { user, host, port }).await
    }

    /// Asks the managers among the logins, then the `known` machines, then the managers that the first node knows.
    async fn find_swarm(&mut self, known: &mut VecDeque<Target>) -> anyhow::Result<Swarm> {
        let first = self.servers.first();
        let anchor = first.map(|it| it.id.clone());
        let mut addresses = first.map_or_default(|it| it.managers.clone());
        let mut asked = 0;
        loop {
            for server in self.servers[asked..].iter().filter(|it| it.is_manager) {
                match settled(async || server.swarm().await).await {
                    Ok(swarm) if anchor.as_ref().is_some_and(|it| swarm.member(it).is_none()) => {}
                    Ok(swarm) => return Ok(swarm),
                    Err(error) => {
                        self.failures.push(format!("{}: {error:#}", server.machine.target));
                    }
                }
            }
            asked = self.servers.len();
            if let Some(target) = known.pop_front() {
                self.try_target(&target).await?;
            } else if let Some(address) = addresses.pop() {
                self.try_address(&address).await?;
            } else {
                bail!("found no manager that works:{}", bullets(&self.failures));
            }
        }
    }

    fn missing<'a>(&self, swarm: &'a Swarm) -> Vec<&'a Member> {
        swarm
            .members
            .iter()
            .filter(|it| it.takes_part() && !has_server(&self.servers, it))
            .collect()
    }
}

async fn read_directly(endpoint: &Endpoint) -> anyhow::Result<Swarm> {
    let read = async || {
        let snapshot = Snapshot::read(&mut Client::connect(endpoint).await?).await?;
        Swarm::of(&snapshot).map_err(|reason| anyhow!(reason))
    };
    let hint = "can't list the nodes; name a manager, as in \"swarm upgrade USER@HOST\"";
    settled(read).await.context(hint)
}

/// Waits for the nodes to report to a new leader, as they must after an interrupted upgrade.
async fn settled(read: impl AsyncFn() -> anyhow::Result<Swarm>) -> anyhow::Result<Swarm> {
    let start = Instant::now();
    loop {
        let swarm = read().await?;
        if swarm.is_settled() || start.elapsed() > SETTLING_MAX {
            return Ok(swarm);
        }
        tokio::time::sleep(PAUSE).await;
    }
}
