//! Describes the commands for `clap`, which generates completions and man pages. [`super::flags`] parses command lines.

use clap::{Arg, ArgAction, ValueHint};

use super::flags::{Flag, Kind};
use super::{COMMANDS, Command, DISCOVERY_VARIABLE, GLOBAL};

const DISCOVERY: &str = "Discovery service to use: consul://<ip>/<path>, etcd://<ip1>,<ip2>/<path>, file://path/to/file, \
                         zk://<ip1>,<ip2>/<path> or [nodes://]<ip1>,<ip2>";

pub(super) fn add_to(command: clap::Command) -> clap::Command {
    // `clap` adds `--help`, and the executable adds `--version`.
    let global = GLOBAL.iter().filter(|flag| !["help", "version"].contains(&flag.names[0]));
    let global = global.map(|flag| argument(flag).help_heading("Options of standalone Swarm"));
    command.args(global).subcommands(COMMANDS.map(subcommand))
}

fn subcommand(command: &Command) -> clap::Command {
    let [name, short] = command.names;
    let mut made = clap::Command::new(name).alias(short).about(command.usage);
    if !command.note.is_empty() {
        made = made.long_about(format!("{}\n\n({})", command.usage, command.note));
    }
    if command.has_discovery {
        made = made.arg(Arg::new("discovery").help(DISCOVERY).env(DISCOVERY_VARIABLE));
    }
    made.args(command.flags.iter().map(argument))
}

fn argument(flag: &Flag) -> Arg {
    let mut argument = Arg::new(flag.names[0]).help(flag.usage);
    for name in flag.names {
        let mut letters = name.chars();
        argument = match (letters.next(), letters.next()) {
            (Some(letter), None) => argument.short(letter),
            _ if argument.get_long().is_some() => argument.visible_alias(*name),
            _ => argument.long(*name),
        };
    }
    if !flag.env.is_empty() {
        argument = argument.env(flag.env);
    }
    let with_value = argument.clone().value_name("value");
    match flag.kind {
        Kind::Switch => argument.action(ArgAction::SetTrue),
        Kind::List => with_value.action(ArgAction::Append),
        Kind::Text("") if flag.names[0].starts_with("tls") => {
            with_value.value_hint(ValueHint::FilePath)
        }
        Kind::Text("") => with_value,
        Kind::Text(default) => with_value.default_value(default),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_command_and_flag_is_there() {
        let whole = add_to(clap::Command::new("swarm"));
        // Panics if two flags have the same name.
        whole.clone().debug_assert();
        for command in COMMANDS {
            let made = whole.find_subcommand(command.names[1]).expect("a command");
            assert_eq!(made.get_name(), command.names[0]);
            let names: Vec<String> = made
                .get_arguments()
                .flat_map(|argument| {
                    let longs = argument.get_long_and_visible_aliases().unwrap_or_default();
                    let short = argument.get_short().map(String::from);
                    longs.into_iter().map(str::to_owned).chain(short).collect::<Vec<_>>()
                })
                .collect();
            let expect: Vec<&str> =
                command.flags.iter().flat_map(|flag| flag.names).copied().collect();
            assert_eq!(names, expect, "{}", command.names[0]);
        }
    }
}
