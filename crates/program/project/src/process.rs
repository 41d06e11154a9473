//! The flags that `swarm exec` and `swarm run` share.

use std::io::{self, IsTerminal as _};

use clap::ArgAction;

/// How a command runs in its container.
#[derive(Debug, Default, clap::Args)]
pub(crate) struct ProcessFlags {
    /// Run the command in the background
    #[arg(short, long)]
    pub(crate) detach: bool,
    /// Variable to set; without a value, it gets that of your shell; repeatable
    #[arg(short, long = "env", value_name = "NAME[=VALUE]")]
    pub(crate) env: Vec<String>,
    /// Use this replica [default: the primary, or the first one that runs]
    #[arg(long, value_name = "NUMBER", value_parser = clap::value_parser!(u64).range(1..))]
    pub(crate) index: Option<u64>,
    /// Pass standard input on
    #[arg(short, long, value_name = "BOOL", action = ArgAction::Set, default_value_t = true)]
    #[arg(num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    interactive: bool,
    /// Give the command no terminal [default: it gets one if input and output are terminals]
    #[arg(short = 'T', long = "no-tty", alias = "no-TTY")]
    no_tty: bool,
    /// A terminal is the default. The commands accept this flag for habit's sake.
    #[arg(short = 't', long = "tty", hide = true)]
    _tty: bool,
    /// Run the command as this user
    #[arg(short, long, value_name = "USER[:GROUP]")]
    pub(crate) user: Option<String>,
    /// Run the command in this directory
    #[arg(short, long, value_name = "DIRECTORY")]
    pub(crate) workdir: Option<String>,
}

/// How a command is connected to the user.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Wiring {
    pub(crate) has_input: bool,
    pub(crate) has_terminal: bool,
}

impl ProcessFlags {
    pub(crate) fn wiring(&self) -> Wiring {
        let has_input = self.interactive && !self.detach;
        let is_at_terminal = io::stdin().is_terminal() && io::stdout().is_terminal();
        Wiring { has_input, has_terminal: has_input && is_at_terminal && !self.no_tty }
    }

    /// The variables as `NAME=VALUE`. One that the shell lacks too is left out.
    pub(crate) fn variables(&self) -> Vec<String> {
        let complete = |text: &String| match text.split_once('=') {
            Some(_) => Some(text.clone()),
            None => std::env::var(text).ok().map(|value| format!("{text}={value}")),
        };
        self.env.iter().filter_map(complete).collect()
    }
}

/// An exit code as a shell gets it.
pub(crate) fn exit_status(code: i64) -> u8 {
    u8::try_from(code).unwrap_or(u8::MAX)
}

/// Splits the words of a command line into the service and its command. A `--` between them is no part of either.
pub(crate) fn split(words: &[String]) -> (&str, &[String]) {
    match words {
        [key, dashes, command @ ..] if dashes == "--" => (key, command),
        [key, command @ ..] => (key, command),
        [] => ("", words),
    }
}
