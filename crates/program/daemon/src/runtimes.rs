//! External OCI runtimes. One with arguments is started through a script, as dockerd does it.

use std::collections::HashMap;
use std::fs::DirBuilder;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::os::unix::fs::DirBuilderExt as _;
use std::path::PathBuf;

use anyhow::Context as _;
use swarm_base::file::{self, Durability};

use crate::Flags;

/// The executable of each runtime, by name.
pub(crate) fn paths(flags: &Flags) -> anyhow::Result<HashMap<String, PathBuf>> {
    let mut paths = flags.runtimes()?;
    paths.extend(scripts(flags)?.into_iter().map(|(name, path, _)| (name, path)));
    Ok(paths)
}

/// Writes the scripts. Earlier ones stay, since running containers use them.
pub(crate) fn install(flags: &Flags) -> anyhow::Result<()> {
    for (_, path, text) in scripts(flags)?.into_iter().filter(|(_, path, _)| !path.exists()) {
        let made =
            DirBuilder::new().recursive(true).mode(0o700).create(flags.data_root.join("runtimes"));
        made.and_then(|()| file::replace(&path, text.as_bytes(), 0o700, Durability::Synced))
            .with_context(|| format!("writing {}", path.display()))?;
    }
    Ok(())
}

/// The name of each runtime with arguments, and the path and the text of its script.
fn scripts(flags: &Flags) -> anyhow::Result<Vec<(String, PathBuf, String)>> {
    let quoted = |word: &str| format!("'{}'", word.replace('\'', r"'\''"));
    let runtimes = flags.runtimes()?;
    let mut commands: HashMap<&str, String> = HashMap::new();
    for text in &flags.runtime_arguments {
        let (name, argument) = text.split_once('=').unwrap_or((text, ""));
        let path = runtimes
            .get(name)
            .with_context(|| format!("--runtime-arg: no runtime is named {name:?}"))?;
        let command = commands.entry(name).or_insert_with(|| quoted(&path.to_string_lossy()));
        *command += &format!(" {}", quoted(argument));
    }
    let script = |(name, command): (&str, String)| {
        let mut hasher = DefaultHasher::new();
        command.hash(&mut hasher);
        let path = flags.data_root.join("runtimes").join(format!("{:016x}", hasher.finish()));
        (name.to_owned(), path, format!("#!/bin/sh\nexec {command} \"$@\"\n"))
    };
    Ok(commands.into_iter().map(script).collect())
}

#[cfg(test)]
mod tests {
    #[test]
    fn arguments_are_quoted_for_the_shell() {
        let flags = crate::flags::parsed(
            "--add-runtime=a=/r --add-runtime=b=/b --runtime-arg=a=--x=1 --runtime-arg=a=it's",
        );
        let scripts = super::scripts(&flags.expect("flags")).expect("scripts");
        let texts: Vec<_> = scripts.iter().map(|(_, _, text)| text.as_str()).collect();
        assert_eq!(texts, ["#!/bin/sh\nexec '/r' '--x=1' 'it'\\''s' \"$@\"\n"]);
    }
}
