//! The executable `swarm`: parses arguments and starts the command.
//!
//! The executable has several roles. `swarm manage`, `swarm join`, `swarm list` and `swarm interlock` are those of
//! standalone Swarm, whose arguments are parsed as the original programs parse them. `swarm daemon` runs on every node
//! in swarm mode. The commands of `swarm-commands`, such as `swarm status`, complement it. The daemon starts
//! `swarm shim` for each container; this process must stay single-threaded, so it is handled before anything else.

mod dial;
mod documentation;
mod image;

use std::path::PathBuf;
use std::process::ExitCode;

use clap::{ArgAction, CommandFactory as _, FromArgMatches as _, Parser, Subcommand};
use clap_complete::Shell;
use swarm_base::terminal;
use swarm_commands::{LAST_IN_HELP, USAGE_ERROR, examples, habits};

/// The load balancer's command and its help text.
const INTERLOCK: &str = "interlock";
const INTERLOCK_USAGE: &str =
    "Configure a load balancer (HAProxy) for the containers that run in a cluster";

/// Docker Swarm in Rust: cluster manager and container engine in one executable
#[derive(Debug, Parser)]
#[command(
    name = "swarm",
    version = concat!("version ", env!("CARGO_PKG_VERSION")),
    about,
    disable_help_subcommand = true,
    disable_version_flag = true,
    after_help = swarm_standalone::overview(&[(INTERLOCK, INTERLOCK_USAGE)])
)]
struct Arguments {
    /// Print version
    #[arg(short = 'v', long, short_alias = 'V', action = ArgAction::Version)]
    version: Option<bool>,
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Run a node: container engine, Docker API and membership in a swarm
    Daemon(Box<swarm_daemon::Flags>),
    #[command(flatten)]
    Client(Box<swarm_commands::Command>),
    /// Move a stopped dockerd's data here, or with --swarm, a node of a running swarm
    Takeover(Box<swarm_takeover::Flags>),
    /// Run a demonstration cluster on this machine until Ctrl-C, then remove it
    #[command(display_order = LAST_IN_HELP + 1)]
    Demo(swarm_demo::Flags),
    /// Print the script that completes command lines in a shell
    #[command(display_order = LAST_IN_HELP + 2)]
    Completion {
        /// The shell
        shell: Shell,
    },
    /// Print version
    #[command(display_order = LAST_IN_HELP + 3)]
    Version,
}

/// Hidden commands that only the executable itself, clients over `ssh` and `./dev package` run. They are parsed
/// separately, so that neither the help nor suggestions for misspelled commands mention them.
#[derive(Debug, Parser)]
#[command(name = "swarm")]
enum Inner {
    /// Connects standard input and output to the daemon
    DialStdio(dial::Flags),
    /// The init process of a demonstration
    #[command(name = swarm_demo::init::COMMAND)]
    DemoInit,
    /// The web service that a demonstration runs
    #[command(name = swarm_demo::hello::COMMAND)]
    HelloWeb(swarm_demo::hello::Flags),
    /// A task of the HTTP proxy
    #[command(name = swarm_proxy::COMMAND)]
    ProxyTask,
    /// Writes a man page for each command
    ManPages { directory: PathBuf },
    /// Writes the archive of the image `swarm`
    ImageArchive { file: PathBuf },
}

fn main() -> ExitCode {
    let arguments: Vec<String> = std::env::args().collect();
    if arguments.get(1).is_some_and(|command| command == "shim") {
        let arguments = swarm_daemon::open_files::restore(&arguments[2..]);
        return exit_code(swarm_shim::main(arguments));
    }
    let words = habits::with_command_first(arguments.get(1..).unwrap_or_default());
    let words = swarm_standalone::spelled_out(&words);
    if let Some(advice) = words.first().and_then(|command| habits::advice(command)) {
        terminal::error(advice);
        return ExitCode::from(USAGE_ERROR);
    }
    // Options may precede the command.
    if words.iter().any(|word| ["manage", "m", INTERLOCK].contains(&word.as_str())) {
        swarm_base::memory::keep_trimmed();
    }
    let exit_status = swarm_interlock::run(&words);
    if let Some(code) = exit_status.or_else(|| swarm_standalone::run(&words)) {
        return code;
    }
    let result = match words.first() {
        Some(word) if Inner::has_subcommand(word) => match Inner::parse() {
            Inner::DialStdio(flags) => dial::run(&flags),
            Inner::ProxyTask => swarm_proxy::run().map_err(Into::into),
            Inner::DemoInit => swarm_demo::init::run(),
            Inner::HelloWeb(flags) => swarm_demo::hello::run(&flags),
            Inner::ManPages { directory } => documentation::write_man_pages(&directory),
            Inner::ImageArchive { file } => image::write(&file),
        }
        .map(|()| ExitCode::SUCCESS),
        _ => run(parsed(&words).command, &words),
    };
    match result {
        Ok(code) => code,
        Err(error) => {
            terminal::error(&error);
            ExitCode::FAILURE
        }
    }
}

fn run(command: Command, words: &[String]) -> anyhow::Result<ExitCode> {
    let done = match command {
        Command::Client(command) => {
            return swarm_commands::run(*command, std::env::current_exe().ok().as_deref());
        }
        Command::Takeover(flags) => return swarm_takeover::run(&flags),
        Command::Daemon(flags) => swarm_daemon::run(*flags, words),
        Command::Demo(flags) => swarm_demo::run(&flags),
        Command::Completion { shell } => {
            terminal::text(&documentation::completion(shell));
            Ok(())
        }
        Command::Version => {
            terminal::text(&Arguments::command().render_version());
            Ok(())
        }
    };
    done.map(|()| ExitCode::SUCCESS)
}

/// Parses a command line of swarm mode, or prints what is wrong with it and ends the process.
fn parsed(words: &[String]) -> Arguments {
    // Add the names of standalone Swarm's commands, so that errors suggest them for misspelled ones.
    let standalone_commands =
        swarm_standalone::names().filter(|name| name.len() > 1).chain(["help", INTERLOCK]);
    let standalone_commands = standalone_commands.map(|name| clap::Command::new(name).hide(true));
    let command = examples::add_to(Arguments::command()).subcommands(standalone_commands);
    let words = ["swarm"].into_iter().chain(words.iter().map(String::as_str));
    Arguments::from_arg_matches(&command.get_matches_from(words))
        .unwrap_or_else(|error| error.exit())
}

fn exit_code(code: i32) -> ExitCode {
    ExitCode::from(u8::try_from(code).unwrap_or(1))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_name_has_two_meanings() {
        let own = Arguments::command();
        let mut names = Vec::from_iter(own.get_subcommands().map(clap::Command::get_name));
        for name in swarm_standalone::names().chain([INTERLOCK, "help", "h"]) {
            assert!(!names.contains(&name), "{name}");
            names.push(name);
        }
        names.iter().for_each(|name| assert_eq!(habits::advice(name), None));
        own.clone().debug_assert();
    }

    #[test]
    fn each_command_has_an_example_that_it_accepts() {
        let program = examples::add_to(Arguments::command());
        for line in examples::LINES.lines() {
            let parsed = program.clone().try_get_matches_from(line.split(' '));
            assert!(parsed.is_ok(), "{line}: {parsed:?}");
        }
        let mut unchecked = Vec::from_iter(program.get_subcommands());
        while let Some(command) = unchecked.pop() {
            let text = command.get_after_help().map_or_default(ToString::to_string);
            assert!(text.starts_with("Example"), "{} has no example", command.get_name());
            unchecked.extend(command.get_subcommands().filter(|inner| !inner.is_hide_set()));
        }
    }

    #[test]
    fn the_client_says_where_each_command_runs_that_it_lacks() {
        let own = Arguments::command();
        let mut names = Vec::from_iter(own.get_subcommands().map(clap::Command::get_name));
        names.retain(|name| !["completion", "version"].contains(name));
        swarm_standalone::names().chain([INTERLOCK]).for_each(|name| names.push(name));
        for name in names {
            let is_shared = swarm_commands::Command::has_subcommand(name);
            assert_eq!(swarm_commands::node_only::advice(name).is_none(), is_shared, "{name}");
        }
    }
}
