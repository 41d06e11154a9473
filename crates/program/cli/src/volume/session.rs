//! The connection of a `swarm volume` command to its swarm, and to its user.

use std::io::{self, IsTerminal as _, Write as _};
use std::time::Duration;

use anyhow::{Context as _, anyhow, bail};
use clap::Args;
use serde::Serialize;
use serde::de::DeserializeOwned;
use swarm_base::Span;
use swarm_base::log::shown;
use swarm_base::terminal;
use swarm_client::objects::Service;
use swarm_client::{Endpoint, EndpointFlags};
use swarm_deploy::history::{ProjectFlags, stack_name};
use swarm_project::{Error, Manager};
use swarm_proto::copies::{Copy, Listing, SlotCopies, copy::Kind};
use swarm_task_rules::labels::features::group;

use super::choice::{self, Name};
use crate::status::ERROR_CHARS_MAX;

/// The flags of a command that takes a service's name.
#[derive(Debug, Args)]
pub(super) struct Target {
    #[command(flatten)]
    project: ProjectFlags,
    #[command(flatten)]
    daemon: EndpointFlags,
}

pub(super) struct Session<'a> {
    pub(super) endpoint: &'a Endpoint,
    pub(super) manager: Manager,
    project: Option<&'a ProjectFlags>,
}

impl Target {
    pub(super) fn run<T>(
        &self,
        work: impl AsyncFnOnce(&mut Session<'_>) -> anyhow::Result<T>,
    ) -> anyhow::Result<T> {
        run(&self.daemon, Some(&self.project), work)
    }
}

/// Logs in once, and does the work.
pub(super) fn run<T>(
    daemon: &EndpointFlags,
    project: Option<&ProjectFlags>,
    work: impl AsyncFnOnce(&mut Session<'_>) -> anyhow::Result<T>,
) -> anyhow::Result<T> {
    let shared = daemon.endpoint()?.share()?;
    let endpoint = shared.endpoint();
    let mut session = Session { endpoint, manager: Manager::new(endpoint, String::new()), project };
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let outcome = runtime.block_on(work(&mut session));
    // A write to a pipe that nobody reads must not keep the process alive.
    runtime.shutdown_background();
    outcome
}

impl Session<'_> {
    /// Turns the name that a service has in the Compose project of this directory into that in the swarm. Any other name
    /// stays as it is, since data outlives its service.
    pub(super) async fn resolve(&mut self, text: &str) -> anyhow::Result<Name> {
        let mut name = Name::parse(text)?;
        let services: Vec<Service> = self.manager.get("/services").await?;
        if services.iter().any(|it| it.spec.name == name.service) {
            return Ok(name);
        }
        let has_key = |it: &&Service| {
            let key = it.spec.labels.get(group::SERVICE).map(String::as_str);
            let key = key.or_else(|| it.spec.name.strip_prefix(it.stack()?)?.strip_prefix('_'));
            key == Some(&name.service)
        };
        let namesakes = Vec::from_iter(services.iter().filter(has_key));
        let project = self.project.filter(|_| !namesakes.is_empty());
        if let Some(stack) = project.and_then(|flags| stack_name(flags).ok())
            && let Some(found) = namesakes.iter().find(|it| it.stack() == Some(&stack))
        {
            name.service.clone_from(&found.spec.name);
        }
        Ok(name)
    }

    /// The copies of one service, or of all for an empty name.
    pub(super) async fn listing(&mut self, service: &str) -> anyhow::Result<Listing> {
        match self.manager.get(&format!("/swarm/volumes?service={service}")).await {
            Err(Error::Refused { message, .. }) if message == "page not found" => bail!(
                "this daemon is a Docker Engine or an older version, and lacks this command; use another manager, or upgrade it"
            ),
            Err(Error::Refused { status: 404, .. }) => Ok(Listing::default()),
            answer => Ok(answer?),
        }
    }

    /// The copies of the service or the slot that the user has named. It has at least one slot.
    pub(super) async fn listing_of(&mut self, text: &str) -> anyhow::Result<Listing> {
        let name = self.resolve(text).await?;
        let mut listing = self.listing(&name.service).await?;
        if listing.slots.is_empty() {
            if self.service(&name.service).await?.is_some() {
                bail!(
                    "the swarm does not look after the data of {name}; give the service the label swarm.volumes=keep",
                );
            }
            return Err(choice::unknown_service(&name, &self.listing("").await?).into());
        }
        choice::narrow(&mut listing, &name)?;
        Ok(listing)
    }

    /// One slot as it is now.
    pub(super) async fn slot(&mut self, slot: &str) -> anyhow::Result<SlotCopies> {
        let slots = self.listing(&Name::parse(slot)?.service).await?.slots;
        let found = slots.into_iter().find(|it| it.slot == slot);
        found.with_context(|| format!("{slot} is gone; see \"swarm volume ls\""))
    }

    pub(super) async fn service(&mut self, name: &str) -> anyhow::Result<Option<Service>> {
        match self.manager.get::<Service>(&format!("/services/{name}")).await {
            Err(Error::Refused { status: 404, .. }) => Ok(None),
            answer => Ok(Some(answer?).filter(|it| it.spec.name == name)),
        }
    }

    /// Has no time limit, since a node may have to copy or delete much.
    pub(super) async fn post<T: DeserializeOwned>(
        &mut self,
        path: &str,
        body: &impl Serialize,
    ) -> anyhow::Result<T> {
        let answer = self.manager.post_untimed(path, &serde_json::to_value(body)?).await?;
        Ok(serde_json::from_value(answer)?)
    }

    /// The ID of a copy on a node. A backup is restored for that, and is removed again unless it is used soon.
    pub(super) async fn on_node(&mut self, slot: &str, copy: &Copy) -> anyhow::Result<String> {
        if copy.kind() != Kind::Backup {
            return Ok(copy.id.clone());
        }
        let restored = super::repository::restore(self.endpoint, slot, &copy.id).await;
        let task = restored.with_context(|| format!("the data of {slot} is unchanged"))?;
        let copies = self.slot(slot).await?.copies;
        let found = copies.into_iter().find(|it| it.restore_id == task);
        found.map(|it| it.id).ok_or_else(|| {
            anyhow!(
                "the backup was restored, but its node does not report it; the data of {slot} is unchanged. Check \
                 \"docker node ls\", and run this command again"
            )
        })
    }
}

/// Fails unless the user agrees to what was just printed.
pub(super) fn confirm(is_agreed: bool) -> anyhow::Result<()> {
    if is_agreed {
        return Ok(());
    }
    if !io::stdin().is_terminal() {
        bail!("nothing was changed, since there is no terminal to ask on; add --yes to go ahead");
    }
    // The question must be seen even if the output goes to a file.
    write!(io::stderr(), "Continue? [y/N] ")?;
    let mut answer = String::new();
    io::stdin().read_line(&mut answer)?;
    if !["y", "yes"].contains(&answer.trim().to_lowercase().as_str()) {
        bail!("nothing was changed");
    }
    Ok(())
}

/// Containers and repositories choose parts of the text, which must not control the terminal.
pub(super) fn say(line: &str) {
    terminal::line(&shown(line, ERROR_CHARS_MAX));
}

/// Parses the value of `--timeout`.
pub(super) fn duration(text: &str) -> anyhow::Result<Duration> {
    let length = Span::parse(text).ok().and_then(Span::positive).filter(|it| !it.is_zero());
    length.context("expected a positive duration, such as 90s or 10m")
}
