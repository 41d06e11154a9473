//! The user that a container's process runs as: Docker's `user[:group]`, looked up in the image's passwd and group
//! files.
//!
//! Mirrors moby's `daemon/oci_linux.go` (`getUser`) and its user library's messages. The caller finds the files and
//! reads them inside the container's root.

use std::collections::HashSet;

use swarm_base::error::{Error, Result};

/// The greatest ID that Docker accepts. For the kernel, 4294967295 means "do not change", which would keep root's.
const ID_MAX: i64 = i32::MAX as i64;

/// IDs for the container's process.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ProcessUser {
    /// The user.
    pub uid: u32,
    /// The primary group.
    pub gid: u32,
    /// The supplementary groups.
    pub additional_gids: Vec<u32>,
    /// The home directory, for HOME.
    pub home: String,
}

/// Resolves `spec` (`user`, `uid`, `user:group`, …) and the extra groups against the texts of /etc/passwd and
/// /etc/group.
pub fn resolve(spec: &str, group_add: &[String], passwd: &str, group: &str) -> Result<ProcessUser> {
    let (user, wanted_group) = spec.split_once(':').unwrap_or((spec, ""));
    let entry = find_user(passwd, user);
    let numeric = number(user);
    // A number needs no entry in the passwd file, but a name does.
    let (uid, mut gid, home, name) = match (&entry, numeric) {
        (Some(entry), _) => (entry.uid, entry.gid, entry.home.to_owned(), entry.name),
        (None, _) if user.is_empty() => (0, 0, "/".to_owned(), ""),
        (None, Some(uid)) => (uid, 0, "/".to_owned(), ""),
        (None, None) => {
            return Err(Error::invalid(format!(
                "unable to find user {user}: no matching entries in passwd file"
            )));
        }
    };

    // A group that is given replaces not only the user's primary group, but also its memberships.
    let mut additional_gids = Vec::new();
    if wanted_group.is_empty() {
        if !name.is_empty() {
            additional_gids.extend(groups(group).filter(|g| g.has_member(name)).map(|g| g.gid));
        }
    } else {
        gid = find_group(group, wanted_group)?;
    }
    for extra in group_add {
        additional_gids.push(find_group(group, extra)?);
    }

    if !additional_gids.contains(&gid) {
        additional_gids.insert(0, gid);
    }
    let mut seen = HashSet::new();
    additional_gids.retain(|gid| seen.insert(*gid));

    let home = if home.is_empty() { "/".to_owned() } else { home };
    let additional_gids = additional_gids.into_iter().map(id).collect::<Result<_>>()?;
    Ok(ProcessUser { uid: id(uid)?, gid: id(gid)?, additional_gids, home })
}

/// Validates an ID from a user or from a file of the image.
fn id(number: i64) -> Result<u32> {
    let id = u32::try_from(number).ok().filter(|_| number <= ID_MAX);
    id.ok_or_else(|| Error::invalid(format!("uids and gids must be in range 0-{ID_MAX}")))
}

struct UserEntry<'a> {
    name: &'a str,
    uid: i64,
    gid: i64,
    home: &'a str,
}

/// The ID that a text stands for, which may be out of range. A number is never a name: an image could give the name
/// `1000` to root.
fn number(text: &str) -> Option<i64> {
    let digits = text.trim_prefix(['+', '-']);
    let is_number = !digits.is_empty() && digits.bytes().all(|byte| byte.is_ascii_digit());
    is_number.then(|| text.parse().unwrap_or(i64::MAX))
}

/// Finds a user by number or by name. The default is user 0.
fn find_user<'a>(passwd: &'a str, wanted: &str) -> Option<UserEntry<'a>> {
    let wanted = if wanted.is_empty() { "0" } else { wanted };
    match number(wanted) {
        Some(uid) => users(passwd).find(|entry| entry.uid == uid),
        None => users(passwd).find(|entry| entry.name == wanted),
    }
}

/// The entries of a passwd file. Lines that can't be parsed are skipped.
fn users(text: &str) -> impl Iterator<Item = UserEntry<'_>> {
    text.lines().filter_map(|line| {
        let mut fields = line.split(':');
        let name = fields.next()?;
        let uid = fields.nth(1)?.parse().ok()?;
        let gid = fields.next()?.parse().ok()?;
        Some(UserEntry { name, uid, gid, home: fields.nth(1).unwrap_or("/") })
    })
}

struct GroupEntry<'a> {
    name: &'a str,
    gid: i64,
    members: &'a str,
}

impl GroupEntry<'_> {
    fn has_member(&self, user: &str) -> bool {
        self.members.split(',').any(|member| member == user)
    }
}

fn groups(text: &str) -> impl Iterator<Item = GroupEntry<'_>> {
    text.lines().filter_map(|line| {
        let mut fields = line.split(':');
        let name = fields.next()?;
        let gid = fields.nth(1)?.parse().ok()?;
        Some(GroupEntry { name, gid, members: fields.next().unwrap_or("") })
    })
}

fn find_group(text: &str, wanted: &str) -> Result<i64> {
    let by_name = || groups(text).find(|g| g.name == wanted).map(|g| g.gid);
    number(wanted).or_else(by_name).ok_or_else(|| {
        let why = "no matching entries in group file";
        Error::invalid(format!("unable to find group {wanted}: {why}"))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    const PASSWD: &str = "root:x:0:0:root:/root:/bin/sh\nweb:x:33:34:www:/srv:/bin/false\n\
                          odd:x:4294967295:0::/:/bin/sh\n";
    const GROUP: &str = "root:x:0:\nstaff:x:50:web\nweb:x:34:\nodd:x:4294967295:\n";

    #[test]
    fn a_number_is_never_a_name() {
        let passwd = "0:x:7:7::/:\n1000:x:0:0::/:\n99999999999999999999:x:0:0::/:\n";
        let ids = |spec, added: &[String]| {
            let user = resolve(spec, added, passwd, "1000:x:0:\n1001:x:0:\n");
            user.ok().map(|user| (user.uid, user.gid, user.additional_gids))
        };
        assert_eq!(ids("1000:1000", &["1001".into()]), Some((1000, 1000, vec![1000, 1001])));
        assert_eq!(ids("", &[]), Some((0, 0, vec![0])));
        assert_eq!(ids("99999999999999999999", &[]), None);
    }

    #[test]
    fn resolves_users() {
        let check = |spec: &str, expect: std::result::Result<(u32, u32, &[u32], &str), &str>| {
            let found = resolve(spec, &[], PASSWD, GROUP);
            let found = found
                .as_ref()
                .map(|u| (u.uid, u.gid, u.additional_gids.as_slice(), u.home.as_str()))
                .map_err(ToString::to_string);
            assert_eq!(found, expect.map_err(str::to_owned), "{spec}");
        };
        check("", Ok((0, 0, &[0], "/root")));
        check("web", Ok((33, 34, &[34, 50], "/srv")));
        check("33", Ok((33, 34, &[34, 50], "/srv")));
        check("web:staff", Ok((33, 50, &[50], "/srv")));
        check("1000:1000", Ok((1000, 1000, &[1000], "/")));
        check("1000", Ok((1000, 0, &[0], "/")));
        check("joe", Err("unable to find user joe: no matching entries in passwd file"));
        check("web:joe", Err("unable to find group joe: no matching entries in group file"));
        check("2147483647", Ok((2_147_483_647, 0, &[0], "/")));
        let beyond = Err("uids and gids must be in range 0-2147483647");
        for spec in
            ["2147483648", "4294967295", "4294967295:1000", "-1", "odd", "web:odd", "web:-1"]
        {
            check(spec, beyond);
        }
        assert!(resolve("web", &["4294967295".into()], PASSWD, GROUP).is_err());
    }
}
