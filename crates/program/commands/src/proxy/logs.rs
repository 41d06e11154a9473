//! `swarm proxy logs`: the access log of all proxies, or its lines for one site.

use std::collections::{HashMap, VecDeque};
use std::io::{self, BufWriter, Write};
use std::process::ExitCode;
use std::time::{Duration, Instant, SystemTime};

use anyhow::anyhow;
use futures::FutureExt as _;
use swarm_base::calendar;
use swarm_base::log::shown;
use swarm_client::objects::TaskId;
use swarm_client::{Endpoint, EndpointFlags};
use swarm_project::{Line, ServiceLog, Window, parse_tail, parse_time};
use swarm_task_rules::labels::http;
use swarm_task_rules::proxy::SERVICE;

/// The followed log begins this much before the end of the old lines, since the nodes' clocks differ.
const OVERLAP: Duration = Duration::from_mins(1);
/// More than the proxy writes.
const LINE_CHARS_MAX: usize = 16 << 10;

#[derive(Debug, clap::Args)]
#[command(after_help = "Exit status: 1 if lines are missing, as those of a node that is down.")]
pub(crate) struct Flags {
    /// Show only the requests for this site, such as shop.example.org/api or *.example.org
    #[arg(value_name = "HOST[/PREFIX]", value_parser = SiteFilter::parse)]
    site: Option<SiteFilter>,
    /// Keep showing new lines
    #[arg(short, long)]
    follow: bool,
    /// Show only this many of the site's last lines
    #[arg(short = 'n', long, value_name = "LINES", default_value = "all", value_parser = parse_tail)]
    tail: String,
    /// Leave out the lines before this time, such as 42m or 2027-01-02T13:23:37Z
    #[arg(long, value_name = "TIME", value_parser = parse_time)]
    since: Option<SystemTime>,
    #[command(flatten)]
    daemon: EndpointFlags,
}

#[derive(Debug, Clone)]
struct SiteFilter {
    /// In lowercase. It may begin with `*.`.
    host: String,
    /// Empty, or a path without a final slash.
    prefix: String,
}

/// Where the old lines end, so that the followed log repeats none.
#[derive(Default)]
struct Ends {
    /// The time of each task's last line, and how many of its lines have that time.
    by_task: HashMap<TaskId, (SystemTime, usize)>,
}

pub(super) async fn show(flags: &Flags) -> anyhow::Result<ExitCode> {
    let shared = flags.daemon.endpoint()?.share()?;
    let output = &mut BufWriter::new(io::stdout());
    match copy(shared.endpoint(), flags, output).await {
        // The reader has seen enough, as `head` does.
        Err(swarm_project::Error::Io(error)) if error.kind() == io::ErrorKind::BrokenPipe => {
            Ok(ExitCode::SUCCESS)
        }
        Err(swarm_project::Error::Refused { status: 404, .. }) => Err(anyhow!(
            "this swarm has no proxy that you can see; \"swarm proxy enable --accept-terms\" starts it"
        )),
        is_incomplete => Ok(u8::from(is_incomplete?).into()),
    }
}

/// Returns whether lines are missing.
async fn copy(
    endpoint: &Endpoint,
    flags: &Flags,
    output: &mut impl Write,
) -> Result<bool, swarm_project::Error> {
    let is_wanted = |line: &Line| flags.site.as_ref().is_none_or(|site| site.has(&line.text));
    let count: Option<u32> = flags.tail.parse().ok();
    // The nodes can't count a site's lines, and `Ends` needs all lines of the last moment.
    let tail = count.filter(|count| *count == 0 || flags.site.is_none() && !flags.follow);
    let window = Window { follow: false, tail, since: flags.since };
    let began = Instant::now();
    let mut old = ServiceLog::open(endpoint, SERVICE, window).await?;
    let mut ends = Ends::default();
    let mut last = VecDeque::new();
    while let Some(line) = old.next_line().await {
        ends.note(&line);
        match count.filter(|_| tail != Some(0)) {
            _ if !is_wanted(&line) => {}
            Some(count) => {
                last.push_back(formatted(&line));
                last.drain(..last.len().saturating_sub(count as usize));
            }
            None => writeln!(output, "{}", formatted(&line))?,
        }
    }
    last.iter().try_for_each(|line| writeln!(output, "{line}"))?;
    output.flush()?;
    if !flags.follow {
        return Ok(old.is_incomplete);
    }

    let since =
        ends.latest().and_then(|end| end.checked_sub(began.elapsed() + OVERLAP)).max(flags.since);
    let mut new = ServiceLog::open(endpoint, SERVICE, Window { follow: true, tail, since }).await?;
    loop {
        let line = match new.next_line().now_or_never() {
            Some(line) => line,
            None => {
                output.flush()?;
                new.next_line().await
            }
        };
        let Some(line) = line else { break };
        if ends.is_new(&line) && is_wanted(&line) {
            writeln!(output, "{}", formatted(&line))?;
        }
    }
    output.flush()?;
    Ok(old.is_incomplete || new.is_incomplete)
}

fn formatted(line: &Line) -> String {
    let time = calendar::utc(line.time).map_or_default(|time| format!("{time:.3}Z"));
    format!("{time} {}", shown(&String::from_utf8_lossy(&line.text), LINE_CHARS_MAX))
}

impl SiteFilter {
    fn parse(text: &str) -> Result<Self, &'static str> {
        let (name, path) = text.split_at(text.find('/').unwrap_or(text.len()));
        let host = http::host(name)
            .ok_or("expected a host and perhaps a path, such as shop.example.org/api")?;
        Ok(Self { host, prefix: path.trim_end_matches('/').to_owned() })
    }

    /// Whether a line is that of a request for this site. Only its third field counts, since clients choose the others.
    fn has(&self, line: &[u8]) -> bool {
        let url = line.split(|byte| *byte == b' ').nth(2).and_then(|url| str::from_utf8(url).ok());
        let Some((_scheme, rest)) = url.and_then(|url| url.split_once("://")) else { return false };
        let (host, path) = rest.split_at(rest.find('/').unwrap_or(rest.len()));
        // As in a route, a wildcard stands for one label.
        let has_host = match self.host.strip_prefix("*.") {
            Some(parent) => {
                host.split_once('.').is_some_and(|(_, rest)| rest.eq_ignore_ascii_case(parent))
            }
            None => host.eq_ignore_ascii_case(&self.host),
        };
        has_host && swarm_request_path::Path::read(path).is_below(&self.prefix)
    }
}

impl Ends {
    fn note(&mut self, line: &Line) {
        let (time, count) = self.by_task.entry(line.task.clone()).or_insert((line.time, 0));
        *count = if *time == line.time { *count + 1 } else { 1 };
        *time = line.time;
    }

    fn latest(&self) -> Option<SystemTime> {
        self.by_task.values().map(|(time, _)| *time).max()
    }

    /// Takes the next line of the followed log.
    fn is_new(&mut self, line: &Line) -> bool {
        match self.by_task.get_mut(&line.task) {
            Some((time, _)) if line.time < *time => false,
            Some((time, count @ 1..)) if line.time == *time => {
                *count -= 1;
                false
            }
            _ => {
                // From here on, a line is new even if the node's clock is set back.
                self.by_task.remove(&line.task);
                true
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_site_has_the_lines_whose_third_field_names_it() {
        for (site, rest, expect) in [
            ("shop.test", "https://shop.test/ 200 1ms", true),
            ("Shop.Test./", "http://shop.test/a 200 1ms 5B \"curl\" broken", true),
            ("shop.test", "https://shop.test.evil/ 200 1ms", false),
            ("shop.test", "https://www.shop.test/ 200 1ms", false),
            ("shop.test", "https://other.test/https://shop.test/ 200 1ms", false),
            ("shop.test", "https://other.test/ 200 1ms 5B \"a b https://shop.test/\"", false),
            ("shop.test/api/", "https://shop.test/api 200 1ms", true),
            ("shop.test/api", "https://shop.test/api/a 200 1ms", true),
            ("shop.test/api", "https://shop.test//%41pi/a 200 1ms", true),
            ("shop.test/api", "https://shop.test/apis 200 1ms", false),
            ("*.shop.test", "https://www.shop.test/ 200 1ms", true),
            ("*.shop.test", "https://shop.test/ 200 1ms", false),
            ("*.shop.test", "https://a.b.shop.test/ 200 1ms", false),
            ("shop.test", "", false),
        ] {
            let line = format!("10.0.0.1 GET {rest}");
            assert_eq!(
                SiteFilter::parse(site).expect("a site").has(line.as_bytes()),
                expect,
                "{site}: {line}"
            );
        }
    }

    #[test]
    fn a_site_is_no_url() {
        for text in ["https://shop.test", "shop.test:443", "/api", ""] {
            assert!(SiteFilter::parse(text).is_err(), "{text}");
        }
    }

    #[test]
    fn the_followed_log_repeats_no_line_and_loses_none() {
        let line = |task: &str, seconds| Line {
            time: SystemTime::UNIX_EPOCH + Duration::from_secs(seconds),
            task: TaskId(task.to_owned()),
            text: "".into(),
        };
        let mut ends = Ends::default();
        [line("a", 1), line("a", 2), line("a", 2), line("b", 9)]
            .iter()
            .for_each(|it| ends.note(it));
        for (task, seconds, expect) in [
            ("a", 1, false),
            ("a", 2, false),
            ("a", 2, false),
            ("a", 2, true),
            ("b", 9, false),
            ("c", 1, true),
            ("a", 1, true),
        ] {
            assert_eq!(ends.is_new(&line(task, seconds)), expect, "{task} {seconds}");
        }
    }
}
