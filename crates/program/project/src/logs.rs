//! `swarm logs`: merges the logs of a stack's services.

mod moment;
mod printer;
mod records;
mod service;

use std::collections::BTreeSet;
use std::io::{self, IsTerminal as _};
use std::time::{Duration, SystemTime};

use futures::future::try_join_all;
use futures::stream::{BoxStream, SelectAll};
use futures::{FutureExt as _, StreamExt as _};
use swarm_client::objects::TaskId;
use swarm_client::{Client, Endpoint};
use tokio::time::{Instant, sleep_until, timeout_at};
use tokio_util::codec::FramedRead;

use self::printer::Printer;
pub use self::records::Line;
use self::records::{Decoder, Record};
pub use self::service::{ServiceLog, Window};
use crate::stack::Member;
use crate::{Error, Manager, Target, warn};

/// With `--follow`, the lines of this time are sorted, since most of them are old.
const BACKLOG_TIME: Duration = Duration::from_millis(700);
const BACKLOG_LINES_MAX: usize = 100_000;
/// An error message does not wait longer for the log that goes with it.
const LAST_LINES_MAX: Duration = Duration::from_secs(5);
/// How often `--follow` looks for services that a deployment has created.
const NEW_SERVICES_INTERVAL: Duration = Duration::from_secs(3);

/// The flags of `swarm logs`.
#[derive(Debug, clap::Args)]
#[command(
    mut_arg("files", |file| file.short(None)),
    after_help = "Exit status: 1 if lines are missing, as those of a node that is down."
)]
pub struct Flags {
    /// Show only the logs of these services
    #[arg(value_name = "SERVICE")]
    keys: Vec<String>,
    /// Keep showing new lines, also those of new tasks
    #[arg(short, long)]
    follow: bool,
    /// Show only this many of each task's last lines
    #[arg(short = 'n', long, value_name = "LINES", default_value = "all", value_parser = tail)]
    tail: String,
    /// Leave out the lines before this time, such as 42m or 2027-01-02T13:23:37Z
    #[arg(long, value_name = "TIME", value_parser = time)]
    since: Option<SystemTime>,
    /// Leave out the lines after this time
    #[arg(long, value_name = "TIME", value_parser = time, conflicts_with = "follow")]
    until: Option<SystemTime>,
    /// Show only the lines of this replica
    #[arg(long, value_name = "NUMBER", requires = "keys")]
    index: Option<u64>,
    /// Show the time of each line
    #[arg(short, long)]
    timestamps: bool,
    /// Don't colour the names
    #[arg(long)]
    no_color: bool,
    /// Don't show the names
    #[arg(long)]
    no_log_prefix: bool,
    #[command(flatten)]
    pub(crate) target: Target,
}

type Records = BoxStream<'static, io::Result<Record>>;

/// The lines on their way from the services to the user.
struct Merger<'a> {
    manager: &'a mut Manager,
    flags: &'a Flags,
    printer: Printer<'a>,
    is_incomplete: bool,
}

pub(crate) async fn show(manager: &mut Manager, flags: &Flags) -> Result<u8, Error> {
    let stack = manager.read_stack().await?;
    let members = stack.select_with_one_offs(&flags.keys)?;
    if members.is_empty() {
        return Err(Error::NoStack(stack.name.clone()));
    }
    let has_colour =
        !flags.no_color && io::stdout().is_terminal() && std::env::var_os("NO_COLOR").is_none();
    let mut printer = Printer::new(flags, has_colour);
    printer.learn(&members, &manager.tasks(&members).await?, &manager.nodes().await?);
    let sources = try_join_all(members.iter().map(|it| open(&manager.endpoint, it, flags))).await?;
    let mut merger = Merger { manager, flags, printer, is_incomplete: false };
    let shown = if flags.follow {
        let known = members.iter().map(|it| it.service.id.0.clone()).collect();
        merger.follow(sources, known).await
    } else {
        merger.merge(sources).await
    };
    match shown {
        // The reader has seen enough, as `head` does.
        Err(Error::Io(error)) if error.kind() == io::ErrorKind::BrokenPipe => Ok(0),
        shown => shown.map(|()| merger.is_incomplete.into()),
    }
}

async fn open(endpoint: &Endpoint, member: &Member, flags: &Flags) -> Result<Records, Error> {
    let window = Window { follow: flags.follow, tail: flags.tail.parse().ok(), since: flags.since };
    match service::records(endpoint, &member.service.id.0, window).await {
        // A one-off may have ended meanwhile.
        Err(error) if error.is_not_found() => Ok(futures::stream::empty().boxed()),
        records => records,
    }
}

/// Warns of a record that is no line.
fn line_of(record: io::Result<Record>) -> Option<Line> {
    match record {
        Ok(Record::Line(line)) => return Some(line),
        Ok(Record::Notice(text)) => warn(&text),
        Err(error) => warn(&format!("a log has broken off: {error}")),
    }
    None
}

/// The end of a task's log; nothing if it can't be read.
pub async fn last_lines(endpoint: &Endpoint, task: &TaskId, count: usize) -> Vec<String> {
    let path =
        format!("/tasks/{}/logs?stdout=1&stderr=1&timestamps=1&details=1&tail={count}", task.0);
    let mut lines = Vec::new();
    let read = async {
        let stream = Client::connect(endpoint).await.ok()?.stream(&path).await.ok()?;
        let mut records = FramedRead::new(stream, Decoder::default());
        while let Record::Line(line) = records.next().await?.ok()? {
            lines.push(String::from_utf8_lossy(&line.text).into_owned());
        }
        Some(())
    };
    let _ = tokio::time::timeout(LAST_LINES_MAX, read).await;
    lines
}

impl Merger<'_> {
    /// Prints the lines in the order of their times. The manager has sorted those of each service.
    async fn merge(&mut self, sources: Vec<Records>) -> Result<(), Error> {
        let mut heads = Vec::new();
        for mut source in sources {
            heads.extend(self.next_line(&mut source).await.map(|line| (line, source)));
        }
        while let Some(first) = (0..heads.len()).min_by_key(|at| heads[*at].0.time) {
            let (line, mut source) = heads.swap_remove(first);
            self.print(&line).await?;
            heads.extend(self.next_line(&mut source).await.map(|line| (line, source)));
        }
        Ok(self.printer.flush()?)
    }

    /// Prints the lines as they come. `known` has the IDs of the services behind `sources`.
    async fn follow(
        &mut self,
        sources: Vec<Records>,
        mut known: BTreeSet<String>,
    ) -> Result<(), Error> {
        let mut sources = SelectAll::from_iter(sources);
        let mut backlog = Vec::new();
        let deadline = Instant::now() + BACKLOG_TIME;
        while backlog.len() < BACKLOG_LINES_MAX
            && let Ok(Some(record)) = timeout_at(deadline, sources.next()).await
        {
            backlog.extend(self.line_of(record));
        }
        backlog.sort_by_key(|line| line.time);
        for line in backlog {
            self.print(&line).await?;
        }
        let mut next_look = Instant::now() + NEW_SERVICES_INTERVAL;
        loop {
            let record = match sources.next().now_or_never() {
                Some(record) => record,
                None => {
                    self.printer.flush()?;
                    tokio::select! {
                        record = sources.next() => record,
                        () = sleep_until(next_look) => {
                            // If the manager is lost, the streams say so.
                            let _ = self.add_new_services(&mut sources, &mut known).await;
                            next_look = Instant::now() + NEW_SERVICES_INTERVAL;
                            continue;
                        }
                    }
                }
            };
            let Some(record) = record else { return Ok(self.printer.flush()?) };
            if let Some(line) = self.line_of(record) {
                self.print(&line).await?;
            }
        }
    }

    async fn add_new_services(
        &mut self,
        sources: &mut SelectAll<Records>,
        known: &mut BTreeSet<String>,
    ) -> Result<(), Error> {
        let stack = self.manager.read_stack().await?;
        for member in stack.select_with_one_offs(&self.flags.keys)? {
            if !known.contains(&member.service.id.0) {
                sources.push(open(&self.manager.endpoint, member, self.flags).await?);
                known.insert(member.service.id.0.clone());
            }
        }
        Ok(())
    }

    async fn next_line(&mut self, source: &mut Records) -> Option<Line> {
        loop {
            if let Some(line) = self.line_of(source.next().await?) {
                return Some(line);
            }
        }
    }

    fn line_of(&mut self, record: io::Result<Record>) -> Option<Line> {
        let line = line_of(record);
        self.is_incomplete |= line.is_none();
        line
    }

    async fn print(&mut self, line: &Line) -> Result<(), Error> {
        if !self.printer.knows(&line.task) {
            // Without an answer, the task's ID serves as its name.
            let _ = self.learn_names().await;
        }
        Ok(self.printer.print(line)?)
    }

    async fn learn_names(&mut self) -> Result<(), Error> {
        let stack = self.manager.read_stack().await?;
        let members = stack.select_with_one_offs(&self.flags.keys)?;
        let tasks = self.manager.tasks(&members).await?;
        self.printer.learn(&members, &tasks, &self.manager.nodes().await?);
        Ok(())
    }
}

/// Reads the value of `--tail`, which is a number or `all`.
pub fn tail(text: &str) -> Result<String, &'static str> {
    let count = text.parse::<u32>().map(|count| count.to_string());
    count.or_else(|_| (text == "all").then(|| text.to_owned()).ok_or("expected a number, or all"))
}

/// Reads the value of `--since`.
pub fn time(text: &str) -> Result<SystemTime, &'static str> {
    moment::parse(text, SystemTime::now())
        .ok_or("expected a duration such as 42m, a date, or a time such as 2027-01-02T13:23:37Z")
}
