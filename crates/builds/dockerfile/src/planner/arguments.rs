//! The build arguments that need no `ARG` in a stage: global ones, those of the platforms, and proxies.

use crate::budget::Budget;
use crate::command::Command;
use crate::error::Result;
use crate::expand::Expander;
use crate::file::Dockerfile;
use crate::plan::Options;
use crate::variables::Variables;

const PROXIES: [&str; 5] = ["HTTP_PROXY", "HTTPS_PROXY", "FTP_PROXY", "NO_PROXY", "ALL_PROXY"];

/// The variables that `FROM` sees, and that an `ARG` without a default takes into a stage.
pub(super) fn globals(file: &Dockerfile, options: &Options, budget: &Budget) -> Result<Variables> {
    let mut variables = automatic(file, options);
    for step in &file.globals {
        let Command::Arg(arguments) = &step.command else { continue };
        for (name, default) in arguments {
            let expander = Expander { variables: &variables, escape: file.escape, budget };
            let value = value(name, default.as_deref(), options, expander);
            if let Some(value) = value.map_err(|error| error.at(&step.lines))? {
                variables.set(name, &value);
            }
        }
    }
    Ok(variables)
}

/// The value of `--build-arg`, or else the default.
pub(super) fn value(
    name: &str,
    default: Option<&str>,
    options: &Options,
    expander: Expander,
) -> Result<Option<String>> {
    match options.arguments.get(name) {
        Some(given) => expander.budget.spend(given.len()).map(|()| Some(given.clone())),
        None => default.map(|default| expander.word(default)).transpose(),
    }
}

fn automatic(file: &Dockerfile, options: &Options) -> Variables {
    let mut variables = Variables::default();
    let mut set = |name: &str, value: &str| {
        variables.set(name, options.arguments.get(name).map_or(value, String::as_str));
    };
    for (prefix, platform) in
        [("BUILD", &options.build_platform), ("TARGET", &options.target_platform)]
    {
        set(&format!("{prefix}PLATFORM"), platform);
        let mut parts = platform.split('/');
        for name in ["OS", "ARCH", "VARIANT", "OSVERSION"] {
            set(&format!("{prefix}{name}"), parts.next().unwrap_or_default());
        }
    }
    let last = file.stages.last().and_then(|stage| stage.from.name.as_deref());
    set("TARGETSTAGE", target(options).or(last).unwrap_or("default"));
    variables
}

/// The value of `--target`.
pub(super) fn target(options: &Options) -> Option<&str> {
    options.target.as_deref().filter(|name| !name.is_empty())
}

/// The proxies of `--build-arg` in upper and lower case, except those that `declared` has.
pub(super) fn proxies(options: &Options, declared: &Variables) -> Vec<String> {
    let mut entries = Vec::new();
    for upper in PROXIES {
        let lower = upper.to_lowercase();
        let given = options.arguments.get(&lower).or(options.arguments.get(upper));
        let Some(value) = given.filter(|value| !value.is_empty()) else { continue };
        let names = [upper, &lower].into_iter().filter(|name| declared.get(name).is_none());
        entries.extend(names.map(|name| format!("{name}={value}")));
    }
    entries
}
