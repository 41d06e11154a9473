//! `docker top`: the container's processes, as the host's `ps` shows them.
//!
//! Mirrors moby's `daemon/top_unix.go`.

use std::collections::HashSet;

use bollard_stubs::models::ContainerTopResponse;
use regex::Regex;
use swarm_base::error::{Error, Result, io as io_error};
use tokio::process::Command;

use crate::engine::Engine;
use crate::exec::require_running;

impl Engine {
    /// Lists the container's processes. `options` are those of `ps`; `-ef` if empty.
    pub async fn top(&self, reference: &str, options: &str) -> Result<ContainerTopResponse> {
        let options = if options.is_empty() { "-ef" } else { options };
        check(options)?;
        let container = self.container(reference)?;
        require_running(&container)?;
        let cgroup = container.cgroup.clone();
        let pids: HashSet<i32> =
            self.inner.machine.cgroups.processes(&cgroup).into_iter().collect();
        let list: Vec<String> = pids.iter().map(ToString::to_string).collect();
        let arguments: Vec<&str> = options.split(' ').filter(|word| !word.is_empty()).collect();
        let selection = format!("-q{}", list.join(","));
        // Some options can't be combined with `-q`.
        let mut output = run(arguments.iter().copied().chain([&*selection])).await?;
        if !output.status.success() {
            output = run(arguments.iter().copied()).await?;
        }
        if !output.status.success() {
            let errors = String::from_utf8_lossy(&output.stderr);
            let first = errors.lines().next().unwrap_or("failed");
            return Err(Error::system(format!("ps: {first}")));
        }
        let found = parse(&String::from_utf8_lossy(&output.stdout), &pids)?;
        container.publish(&self.inner.events, "top", &[]);
        Ok(found)
    }
}

async fn run(arguments: impl Iterator<Item = &str>) -> Result<std::process::Output> {
    Command::new("ps").args(arguments).output().await.map_err(io_error("ps"))
}

/// Refuses a column that is renamed to PID, which would hide the processes' own.
fn check(options: &str) -> Result<()> {
    let renamed = Regex::new(r"\s+(\S*)=\s*(PID\S*)").map_err(|e| Error::system(e.to_string()))?;
    match renamed.captures_iter(options).find(|found| &found[1] != "pid") {
        Some(found) => {
            let message = format!("specifying \"{}={}\" is not allowed", &found[1], &found[2]);
            Err(Error::system(message))
        }
        None => Ok(()),
    }
}

/// Finds the container's processes in the output of `ps`. The last column may contain spaces.
fn parse(output: &str, pids: &HashSet<i32>) -> Result<ContainerTopResponse> {
    let mut lines = output.lines();
    let titles: Vec<String> =
        lines.next().unwrap_or_default().split_ascii_whitespace().map(str::to_owned).collect();
    let column = titles.iter().position(|title| title == "PID");
    let column = column.ok_or_else(|| Error::system("Couldn't find PID field in ps output"))?;
    let mut processes = Vec::new();
    for line in lines {
        let fields: Vec<&str> = line.split_ascii_whitespace().collect();
        let Some(pid) = fields.get(column).and_then(|pid| pid.parse().ok()) else { continue };
        if pids.contains(&pid) {
            let (first, last) = fields.split_at((titles.len() - 1).min(fields.len()));
            let mut row: Vec<String> = first.iter().map(|field| (*field).to_owned()).collect();
            row.push(last.join(" "));
            processes.push(row);
        }
    }
    Ok(ContainerTopResponse { titles: Some(titles), processes: Some(processes) })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn finds_the_processes() {
        let output = "  PID TTY COMMAND\n 7 ? sh -c  x\n 8 ? other\nnoise\n 9 ? a\n";
        let found = parse(output, &HashSet::from([7, 9])).expect("parsed");
        let rows = [["7", "?", "sh -c x"], ["9", "?", "a"]];
        assert_eq!(found.processes, Some(rows.map(|row| row.map(str::to_owned).to_vec()).to_vec()));
        let error = parse("TTY\n", &HashSet::new()).expect_err("no PID").to_string();
        assert_eq!(error, "Couldn't find PID field in ps output");
    }

    #[test]
    fn other_columns_are_not_renamed_to_pid() {
        for (options, is_allowed) in [("-ef", true), ("-o pid=PID", true), ("-o ppid=PID", false)] {
            assert_eq!(check(options).is_ok(), is_allowed, "{options}");
        }
    }
}
