//! Generates completions and man pages for all commands, those of standalone Swarm included.

use std::fs;
use std::io;
use std::path::Path;

use anyhow::Context as _;
use clap::builder::Resettable;
use clap::{Command, CommandFactory as _};
use clap_complete::Shell;
use swarm_commands::examples;

use crate::Arguments;

/// Returns the script that completes command lines in a shell.
pub(crate) fn completion(shell: Shell) -> String {
    // `swarm_standalone::spelled_out` handles `swarm help COMMAND`, so the parser has no such command.
    let mut whole = whole().disable_help_subcommand(false);
    let mut script = Vec::new();
    clap_complete::generate(shell, &mut whole, "swarm", &mut script);
    String::from_utf8_lossy_owned(script)
}

/// Writes a man page for each command into `directory`.
pub(crate) fn write_man_pages(directory: &Path) -> anyhow::Result<()> {
    let written = |directory: &Path| -> io::Result<()> {
        fs::create_dir_all(directory)?;
        clap_mangen::generate_to(whole(), directory)
    };
    written(directory).with_context(|| format!("writing man pages to {}", directory.display()))
}

fn whole() -> Command {
    // The text after the help lists standalone Swarm's commands, which are subcommands here.
    let own = Arguments::command().version(env!("CARGO_PKG_VERSION")).after_help(Resettable::Reset);
    swarm_standalone::add_to(examples::add_to(own)).subcommand(swarm_interlock::command())
}
