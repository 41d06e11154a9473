//! `swarm ps`: lists the tasks of a stack.

mod rows;

use std::time::SystemTime;

use swarm_base::terminal;
use swarm_client::objects::Time;

use self::rows::{Row, State};
use crate::{Error, Manager, Target, say, warn};

/// The flags of `swarm ps`.
#[derive(Debug, clap::Args)]
pub struct Flags {
    /// List only the tasks of these services
    #[arg(value_name = "SERVICE")]
    keys: Vec<String>,
    /// Also list the tasks that have been replaced, and the jobs that have completed
    #[arg(short, long)]
    all: bool,
    /// List only the tasks in this state; repeatable
    #[arg(long = "status", value_name = "STATE")]
    states: Vec<State>,
    /// Print only the IDs of the containers, which "docker exec", "cp" and "logs" accept on a manager
    #[arg(short, long, conflicts_with = "services")]
    quiet: bool,
    /// Print only the names of the services
    #[arg(long)]
    services: bool,
    /// Output format; json prints one object on each line
    #[arg(long, value_enum, default_value_t = Format::Table)]
    format: Format,
    /// The command cuts nothing off. It accepts this flag of Compose for habit's sake.
    #[arg(long = "no-trunc", hide = true)]
    _no_trunc: bool,
    #[command(flatten)]
    pub(crate) target: Target,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
enum Format {
    Table,
    Json,
}

pub(crate) async fn list(manager: &mut Manager, flags: &Flags) -> Result<(), Error> {
    let stack = manager.read_stack().await?;
    let members = stack.select_with_one_offs(&flags.keys)?;
    let tasks = manager.tasks(&members).await?;
    let nodes = manager.nodes().await?;
    let now = Time(Some(SystemTime::now()));
    let all = flags.all || flags.states.contains(&State::Exited);
    let rows = members.iter().flat_map(|member| rows::of(member, &tasks, &nodes, all, now));
    let is_wanted = |row: &Row| flags.states.is_empty() || flags.states.contains(&row.state);
    let mut rows = Vec::from_iter(rows.filter(is_wanted));
    if flags.quiet {
        rows.iter().filter(|row| !row.id.is_empty()).for_each(|row| say(&row.id));
    } else if flags.services {
        rows.sort_by(|one, other| one.service.cmp(&other.service));
        rows.dedup_by(|one, other| one.service == other.service);
        rows.iter().for_each(|row| say(&row.service));
    } else if flags.format == Format::Json {
        rows.iter().for_each(|row| terminal::line(&serde_json::json!(row).to_string()));
    } else {
        let titles = ["NAME", "IMAGE", "SERVICE", "NODE", "STATUS", "PORTS"];
        let cells = rows
            .iter()
            .map(|it| [&it.name, &it.image, &it.service, &it.node, &it.status, &it.ports]);
        terminal::columns(titles, cells).iter().for_each(|line| say(line));
        if members.is_empty() {
            warn(&Error::NoStack(stack.name.clone()).to_string());
        }
    }
    Ok(())
}
