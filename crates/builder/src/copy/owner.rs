//! The IDs that `--chown` and `USER` stand for in a file system.

use std::path::Path;

use swarm_engine::{Error, Result};

use crate::frontend::read_small;

/// Resolves `USER[:GROUP]`. Without a group, a name gets its primary group, and a number the same number.
pub(super) fn look_up(root: &Path, owner: &str) -> Result<(u32, u32)> {
    let (user, group) = owner.split_once(':').unwrap_or((owner, ""));
    let (uid, primary) = ids(root, user, "user", "passwd")?;
    Ok((uid, if group.is_empty() { primary } else { ids(root, group, "group", "group")?.0 }))
}

/// The first two numbers of a name's line in `/etc/FILE`. Numbers and `root` need no such line.
fn ids(root: &Path, name: &str, kind: &str, file: &str) -> Result<(u32, u32)> {
    if let Some(id) = parse_id(name).or(["", "root"].contains(&name).then_some(0)) {
        return Ok((id, id));
    }
    let text = read_small(root, &format!("/etc/{file}"))?.unwrap_or_default();
    let found = String::from_utf8_lossy(&text).lines().find_map(|line| ids_in_line(line, name));
    found.ok_or_else(|| {
        Error::invalid(format!("unable to find {kind} {name}: no matching entries in {file} file"))
    })
}

/// The two numbers after the password, if the line is this name's. If there is only one, it stands for both.
fn ids_in_line(line: &str, name: &str) -> Option<(u32, u32)> {
    let mut fields = line.trim().strip_prefix(name)?.strip_prefix(':')?.split(':').skip(1);
    let id = parse_id(fields.next()?)?;
    Some((id, fields.next().and_then(parse_id).unwrap_or(id)))
}

fn parse_id(text: &str) -> Option<u32> {
    // For the kernel, the greatest number means "do not change".
    text.parse().ok().filter(|id| *id < u32::MAX)
}
