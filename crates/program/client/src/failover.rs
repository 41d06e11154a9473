//! Finds a working manager among those that a context lists.
//!
//! The choice is made once, before a command's first request, and asks only for `/info`. So no request is ever repeated
//! at another manager.

mod standing;
#[cfg(test)]
mod tests;

use std::io;
use std::sync::{Arc, Weak};
use std::time::Duration;

use swarm_base::log::shown;
use swarm_base::terminal;

use self::standing::Standing;
use crate::address::Address;
use crate::context::Managers;
use crate::objects::{Info, SwarmInfo};
use crate::{Client, Endpoint, Error};

/// How long a manager may take to connect, and again to answer, before the next one is asked. A login has its own limit.
const PATIENCE: Duration = Duration::from_secs(5);
const URL_CHARS_MAX: usize = 300;

/// A daemon that was asked.
struct Candidate {
    endpoint: Endpoint,
    standing: Standing,
    swarm: SwarmInfo,
}

impl Endpoint {
    /// This daemon, unless it is no working manager and its context lists a better one. Blocks while it asks them.
    ///
    /// If none works, the result is the one that can tell most about the trouble. It keeps its SSH login.
    pub fn working_manager(&self) -> Result<Self, Error> {
        let Some(managers) = &self.managers else { return Ok(self.clone()) };
        // Callers may be inside a runtime.
        let chosen = std::thread::scope(|scope| scope.spawn(|| choose(self, managers)).join());
        chosen.unwrap_or_else(|panic| std::panic::resume_unwind(panic))
    }

    /// Another daemon, with the same credentials.
    fn at(&self, url: &str) -> Result<Self, Error> {
        Self::new(url.to_owned(), self.tls.clone())
    }
}

fn choose(own: &Endpoint, managers: &Managers) -> Result<Endpoint, Error> {
    let own = Endpoint { managers: None, ..own.clone() };
    let others = managers.urls.iter().filter(|url| **url != own.url).map(|url| own.at(url));
    let others = others.collect::<Result<Vec<_>, _>>()?;
    // A user's context may still learn of new managers.
    if others.is_empty() && own.tls.is_none() {
        return Ok(own);
    }
    let first = ask(&own, None);
    let trouble = first.as_ref().map_or("can't be reached", |it| it.standing.words());
    let mut best = first;
    for other in &others {
        if best.as_ref().is_ok_and(|it| it.standing.ends_the_search()) {
            break;
        }
        let bar = best.as_ref().map_or(Standing::Foreign, |it| it.standing);
        if let Ok(next) = ask(other, managers.swarm_id.as_deref())
            && next.standing > bar
        {
            best = Ok(next);
        }
    }
    let Candidate { endpoint, standing, swarm } = best.map_err(|error| match others.len() {
        0 => error,
        _ => Error::NoManager(Box::new(error)),
    })?;
    if endpoint.url != own.url {
        let [from, to] = [&own.url, &endpoint.url].map(|url| shown(url, URL_CHARS_MAX));
        terminal::warning(format!(
            "{from} {trouble}, so this command uses {to}; for the docker command, see \"swarm env --help\""
        ));
    }
    if standing == Standing::Working {
        // The command works without it, as with a directory that is read-only.
        let _ = managers.learn(&own.url, &swarm);
    }
    Ok(endpoint)
}

/// Fails if the daemon can't be reached.
fn ask(endpoint: &Endpoint, swarm_id: Option<&str>) -> Result<Candidate, Error> {
    let failed = |source| Error::Connect { host: endpoint.url.clone(), source };
    let endpoint = logged_in(endpoint)?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let answer = runtime.map_err(failed)?.block_on(async {
        let client = tokio::time::timeout(PATIENCE, Client::connect(&endpoint)).await;
        let mut client = client.map_err(|_| failed(io::ErrorKind::TimedOut.into()))??;
        Ok::<_, Error>(tokio::time::timeout(PATIENCE, client.get::<Info>("/info")).await)
    })?;
    let (standing, swarm) = match answer {
        Ok(Ok(info)) => (Standing::of(&info.swarm, swarm_id), info.swarm),
        Ok(Err(Error::Refused { status, .. })) => (Standing::after(status), SwarmInfo::default()),
        Ok(Err(error)) => return Err(error),
        Err(_) => (Standing::Silent, SwarmInfo::default()),
    };
    Ok(Candidate { endpoint, standing, swarm })
}

/// The endpoint with a login of its own, so that the question and the command need only one.
fn logged_in(endpoint: &Endpoint) -> Result<Endpoint, Error> {
    if !matches!(endpoint.address, Address::Ssh(_)) {
        return Ok(endpoint.clone());
    }
    let shared = Arc::new(endpoint.share()?);
    let logins = Weak::clone(&shared.endpoint().logins);
    Ok(Endpoint { logins, kept_login: Some(shared), ..endpoint.clone() })
}
