//! `swarm user`: adds, lists, updates, renews, resumes and removes the users of a swarm.
//!
//! A user's private key is made here, and goes only into the user's file.

mod context_file;

use std::path::{Path, PathBuf};
use std::process::ExitCode;

use anyhow::{Context as _, anyhow, bail};
use clap::{Args, Subcommand};
use serde_json::{Value, json};
use swarm_access::users::State;
use swarm_access::{Address, Lifetime, Role, UserName};
use swarm_base::log::shown;
use swarm_base::terminal;
use swarm_ca::SigningRequest;
use swarm_client::objects::{Grant, Info, User};
use swarm_client::{Client, EndpointFlags, Error};
use swarm_proto::phrase::after_rpc_code;

use crate::status::{ERROR_CHARS_MAX, Format};
use crate::table;
use context_file::{Credentials, Destination};

const USERS: &str = "/swarm/users";

#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Add a user, and write the user's credentials to a file for "docker context import"
    #[command(visible_alias = "create")]
    Add {
        /// The user's name
        name: UserName,
        #[command(flatten)]
        rights: Rights,
        #[command(flatten)]
        issue: Issue,
        #[command(flatten)]
        daemon: EndpointFlags,
    },
    /// List the users
    #[command(visible_alias = "list")]
    Ls {
        /// Output format; json prints one user on each line
        #[arg(long, value_enum, default_value_t = Format::Text)]
        format: Format,
        #[command(flatten)]
        daemon: EndpointFlags,
    },
    /// Replace a user's role, and all that a deployer may use; the credentials stay
    Update {
        /// The user's name
        name: UserName,
        #[command(flatten)]
        rights: Rights,
        #[command(flatten)]
        daemon: EndpointFlags,
    },
    /// Issue new credentials, which end the old ones
    Renew {
        #[command(flatten)]
        users: Choice,
        #[command(flatten)]
        issue: Issue,
        #[command(flatten)]
        daemon: EndpointFlags,
    },
    /// Let users in again whom a restore has suspended
    Resume {
        #[command(flatten)]
        users: Choice,
        #[command(flatten)]
        daemon: EndpointFlags,
    },
    /// Remove users, and end their open connections
    #[command(visible_alias = "remove")]
    Rm {
        /// The users' names
        #[arg(required = true, value_name = "NAME")]
        names: Vec<UserName>,
        #[command(flatten)]
        daemon: EndpointFlags,
    },
}

#[derive(Debug, Args)]
pub(crate) struct Rights {
    /// viewer (reads), deployer (runs the stacks in --stack) or admin (may do everything)
    #[arg(long)]
    role: Role,
    /// A stack of the deployer, or one to which the viewer is limited; repeatable
    #[arg(long = "stack", value_name = "NAME", value_delimiter = ',')]
    stacks: Vec<String>,
    /// A network outside these stacks that their services may join; repeatable
    #[arg(long = "network", value_name = "NAME", value_delimiter = ',')]
    networks: Vec<String>,
    /// A port or a range, such as 8000-8099, that the services may publish; repeatable
    #[arg(long = "port", value_name = "PORTS", value_delimiter = ',')]
    ports: Vec<String>,
    /// An image that is in no registry, and that the services may run; repeatable
    #[arg(long = "image", value_name = "REPOSITORY", value_delimiter = ',')]
    images: Vec<String>,
    /// A host for the label swarm.http, or *.DOMAIN for all hosts below a domain; repeatable
    #[arg(long = "domain", value_name = "NAME", value_delimiter = ',')]
    domains: Vec<String>,
}

impl Rights {
    /// A proxy may rely on the aliases of services that are older than their deployer.
    async fn warn_of_names(&self, client: &mut Client) {
        if self.role != Role::Deployer {
            return;
        }
        // The user is stored already, so a failure here must not fail the command.
        let services: Vec<Value> = client.get("/services").await.unwrap_or_default();
        let mut names = services.iter().filter_map(|service| service["Spec"]["Name"].as_str());
        if let Some(name) = names
            .find(|name| self.stacks.iter().any(|stack| name.starts_with(&format!("{stack}_"))))
        {
            terminal::error(format!(
                "note: other stacks can't rely on the aliases and host names of a deployer's services; check that proxies use full names, such as {}",
                shown(name, ERROR_CHARS_MAX)
            ));
        }
    }

    fn request(&self, name: &UserName) -> Value {
        let Self { role, stacks, networks, ports, images, domains } = self;
        let grant = json!({
            "Stacks": stacks, "Networks": networks, "Ports": ports, "Images": images, "Domains": domains,
        });
        json!({ "Name": name.to_string(), "Role": role.as_str(), "Grant": grant })
    }
}

#[derive(Debug, Args)]
#[group(required = true, multiple = false)]
pub(crate) struct Choice {
    /// The users' names
    #[arg(value_name = "NAME")]
    names: Vec<UserName>,
    /// All users
    #[arg(long)]
    all: bool,
}

#[derive(Debug, Args)]
pub(crate) struct Issue {
    /// How long the credentials are valid, such as 12h or 30d [default: as before, or 90d]
    #[arg(long, value_name = "DURATION")]
    expiry: Option<Lifetime>,
    /// Where the user reaches a manager [default: as before, or the advertised address of this one]
    #[arg(long, value_name = "HOST[:PORT]")]
    address: Option<Address>,
    /// File to write, replacing an existing one; "-" writes to standard output [default: NAME.dockercontext]
    #[arg(short, long, value_name = "FILE")]
    output: Option<PathBuf>,
}

pub(crate) fn run(command: &Command) -> anyhow::Result<ExitCode> {
    let (Command::Add { daemon, .. }
    | Command::Ls { daemon, .. }
    | Command::Update { daemon, .. }
    | Command::Renew { daemon, .. }
    | Command::Resume { daemon, .. }
    | Command::Rm { daemon, .. }) = command;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    runtime.block_on(async {
        carry_out(command, &mut Client::connect(&daemon.endpoint()?).await?).await
    })
}

async fn carry_out(command: &Command, client: &mut Client) -> anyhow::Result<ExitCode> {
    match command {
        Command::Add { name, rights, issue, .. } => {
            issue.run(client, USERS, name, rights.request(name)).await?;
            rights.warn_of_names(client).await;
            Ok(ExitCode::SUCCESS)
        }
        Command::Update { name, rights, .. } => {
            let route = format!("{USERS}/{name}/update");
            let users: Vec<User> = client.get(USERS).await.map_err(explained)?;
            client.post::<Value>(&route, Some(&rights.request(name))).await.map_err(explained)?;
            terminal::line(&name.to_string());
            rights.warn_of_names(client).await;
            // The flags replace the whole grant, so whoever has left one out needs the old ones.
            if let Some(old) = users.iter().find(|user| user.name == name.to_string()) {
                let old = format!("The user had: --role {} {}", old.role, flags(&old.grant));
                terminal::line(shown(&old, ERROR_CHARS_MAX).trim_end());
            }
            Ok(ExitCode::SUCCESS)
        }
        Command::Ls { format, .. } => list(client, *format).await.map(|()| ExitCode::SUCCESS),
        Command::Renew { users, issue, .. } => {
            let names = users.resolve(client, |_| true).await?;
            if issue.output.is_some() && names.len() > 1 {
                bail!("--output names one file: renew one user at a time, or leave the flag out");
            }
            for_each(client, names, async |client, name| {
                issue.run(client, &format!("{USERS}/{name}/renew"), name, json!({})).await
            })
            .await
        }
        Command::Resume { users, .. } => {
            let names =
                users.resolve(client, |user| user.state == State::Suspended.as_str()).await?;
            for_each(client, names, async |client, name| {
                client
                    .post::<Value>(&format!("{USERS}/{name}/resume"), None)
                    .await
                    .map_err(explained)?;
                terminal::line(&name.to_string());
                Ok(())
            })
            .await
        }
        Command::Rm { names, .. } => {
            for_each(client, names.clone(), async |client, name| {
                client.delete(&format!("{USERS}/{name}")).await.map_err(explained)?;
                terminal::line(&name.to_string());
                Ok(())
            })
            .await
        }
    }
}

/// Goes on after a failure, as the `docker` command does. The user who runs the command comes last, since that change
/// ends the connection.
async fn for_each(
    client: &mut Client,
    mut names: Vec<UserName>,
    change: impl AsyncFn(&mut Client, &UserName) -> anyhow::Result<()>,
) -> anyhow::Result<ExitCode> {
    if names.len() > 1 {
        let own =
            client.get::<Info>("/info").await.map_err(explained)?.swarm.user.map(|user| user.name);
        names.sort_by_key(|name| Some(name.to_string()) == own);
        names.dedup();
    }
    let mut code = ExitCode::SUCCESS;
    for name in &names {
        if let Err(error) = change(client, name).await {
            terminal::error(&error);
            code = ExitCode::FAILURE;
        }
    }
    Ok(code)
}

async fn list(client: &mut Client, format: Format) -> anyhow::Result<()> {
    let users: Vec<Value> = client.get(USERS).await.map_err(explained)?;
    match format {
        Format::Json => users.iter().for_each(|user| terminal::line(&user.to_string())),
        Format::Text => {
            let users: Vec<User> = serde_json::from_value(users.into())?;
            let rows = users.into_iter().map(|it| {
                [
                    it.name,
                    it.role,
                    it.state,
                    table::time(it.expires_at),
                    it.address,
                    flags(&it.grant),
                ]
            });
            table::print(["NAME", "ROLE", "STATE", "EXPIRES", "ADDRESS", "GRANT"], rows);
        }
    }
    Ok(())
}

/// A grant as the flags that give it.
fn flags(Grant { stacks, networks, ports, images, domains }: &Grant) -> String {
    let lists = [
        ("stack", stacks),
        ("network", networks),
        ("port", ports),
        ("image", images),
        ("domain", domains),
    ];
    let given = lists.into_iter().filter(|(_, list)| !list.is_empty());
    given.map(|(flag, list)| format!("--{flag} {}", list.join(","))).collect::<Vec<_>>().join(" ")
}

impl Choice {
    /// `is_meant` chooses among the users of `--all`.
    async fn resolve(
        &self,
        client: &mut Client,
        is_meant: fn(&User) -> bool,
    ) -> anyhow::Result<Vec<UserName>> {
        if !self.all {
            return Ok(self.names.clone());
        }
        let users: Vec<User> = client.get(USERS).await.map_err(explained)?;
        // The names become those of files, so the daemon's word is not enough.
        Ok(users
            .into_iter()
            .filter(is_meant)
            .map(|user| user.name.parse())
            .collect::<Result<_, _>>()?)
    }
}

impl Issue {
    /// Posts `request` with a new key's signing request, and writes the credentials.
    async fn run(
        &self,
        client: &mut Client,
        route: &str,
        name: &UserName,
        mut request: Value,
    ) -> anyhow::Result<()> {
        let path = self.output.clone().unwrap_or_else(|| format!("{name}.dockercontext").into());
        let destination = Destination::open(&path)?;
        let key = SigningRequest::generate()?;
        request["SigningRequest"] = String::from_utf8_lossy(key.csr_pem()).into();
        request["Address"] = self.address.as_ref().map_or_default(Address::to_string).into();
        request["ExpirySeconds"] = self.expiry.map_or(0, Lifetime::seconds).into();
        // This comes first, since users who renew their own credentials lose their connection.
        let swarm = client.get::<Info>("/info").await.map_err(explained)?.swarm;
        let mut credentials: Credentials =
            client.post(route, Some(&request)).await.map_err(explained)?;
        credentials.managers = swarm.manager_urls();
        destination.write(&credentials, key.key_pem()).with_context(|| {
            format!(
                "can't write {}; \"swarm user renew {name}\" issues the credentials again",
                path.display()
            )
        })?;
        if path != Path::new("-") {
            let (until, file) =
                (table::time(credentials.user.expires_at), path.display().to_string());
            terminal::line(&format!(
                "The credentials of {name} are in {file}, and valid until {until}. To use them:\n\n    \
                 docker context import {name} {}\n    docker --context {name} service ls\n\n\
                 The managers' firewalls must admit the user's computer on their port, which is usually 2377.",
                swarm_status::quoted(&file)
            ));
        }
        Ok(())
    }
}

/// Leaves only the daemon's own words of a refusal, and explains the answer of a daemon without these routes.
pub(crate) fn explained(error: Error) -> anyhow::Error {
    match error {
        _ if error.is_unknown_endpoint() => {
            anyhow!("this daemon is a Docker Engine or an older version, and has no users")
        }
        Error::Refused { message, .. } => {
            let text = after_rpc_code(&message);
            anyhow!(shown(text, ERROR_CHARS_MAX))
        }
        other => other.into(),
    }
}
