//! The IDs that `--chown` and `USER` stand for in a file system.

use std::path::Path;

use swarm_base::error::{Error, Result};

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

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn a_line_counts_only_with_the_whole_name_and_a_valid_id() {
        for (line, expect) in [
            ("app:x:1000:100::/home/app:/bin/sh", Some((1000, 100))),
            ("  app::7:8\r", Some((7, 8))),
            ("app:x:50:ann,bob", Some((50, 50))),
            ("app:x:7:4294967295", Some((7, 7))),
            ("app:x:4294967295:1", None),
            ("app:x:-1:1", None),
            ("app:x", None),
            ("apple:x:1:1", None),
            ("#app:x:1:1", None),
        ] {
            assert_eq!(ids_in_line(line, "app"), expect, "{line}");
        }
    }

    #[test]
    fn owners_are_numbers_or_names_of_the_image() {
        let root = tempfile::tempdir().unwrap();
        fs::create_dir(root.path().join("etc")).unwrap();
        fs::write(root.path().join("etc/passwd"), "app:x:1000:100\napp:x:1:1\n").unwrap();
        fs::write(root.path().join("etc/group"), "staff:x:50:app\n").unwrap();
        for (owner, expect) in [
            ("root", Some((0, 0))),
            ("app", Some((1000, 100))),
            ("app:", Some((1000, 100))),
            ("1000", Some((1000, 1000))),
            ("app:staff", Some((1000, 50))),
            ("7:root", Some((7, 0))),
            (":staff", Some((0, 50))),
            ("staff", None),
            ("app:app", None),
            ("4294967295", None),
        ] {
            assert_eq!(look_up(root.path(), owner).ok(), expect, "{owner}");
        }
    }
}
