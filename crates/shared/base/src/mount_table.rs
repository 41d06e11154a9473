//! Reads a process's table of mounts (proc_pid_mountinfo(5)).
//!
//! Paths in the table may have any bytes, and other users of the host choose some of them. The crate `procfs` fails on
//! those that are not UTF-8.

use std::ffi::OsString;
use std::os::unix::ffi::OsStringExt as _;
use std::path::PathBuf;
use std::{fs, io};

/// One line of the table.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Mount {
    /// The mounted path within its file system. The kernel appends `//deleted` if it was removed.
    pub root: OsString,
    /// The mount point.
    pub point: PathBuf,
    /// The optional fields, such as `shared:7`.
    pub propagation: Vec<String>,
    /// The type of the file system.
    pub file_system: String,
    /// The options of the file system, separated by commas.
    pub super_options: String,
}

/// The mounts of this process, in the order in which they were made.
///
/// # Errors
/// If `/proc` can't be read.
pub fn read() -> io::Result<Vec<Mount>> {
    fs::read("/proc/self/mountinfo").map(parse)
}

/// The mounts of another process.
///
/// # Errors
/// If the process has ended.
pub fn of_process(pid: i32) -> io::Result<Vec<Mount>> {
    fs::read(format!("/proc/{pid}/mountinfo")).map(parse)
}

/// The mounts in the content of a `mountinfo` file.
pub fn parse(table: impl AsRef<[u8]>) -> Vec<Mount> {
    table.as_ref().split(|byte| *byte == b'\n').filter_map(parse_line).collect()
}

fn parse_line(line: &[u8]) -> Option<Mount> {
    let text = |field: &[u8]| String::from_utf8_lossy(field).into_owned();
    let mut fields = line.split(|byte| *byte == b' ');
    let root = unescape(fields.nth(3)?);
    let point = unescape(fields.next()?).into();
    let _options = fields.next()?;
    let propagation = fields.by_ref().take_while(|field| *field != b"-").map(text).collect();
    let file_system = text(fields.next()?);
    let _source = fields.next()?;
    Some(Mount { root, point, propagation, file_system, super_options: text(fields.next()?) })
}

/// The kernel writes white space and backslashes as a backslash and three octal digits.
fn unescape(field: &[u8]) -> OsString {
    let mut parts = field.split(|byte| *byte == b'\\');
    let mut bytes = parts.next().unwrap_or_default().to_vec();
    for (digits, rest) in parts.filter_map(|part| part.split_at_checked(3)) {
        bytes.extend(u8::from_str_radix(&String::from_utf8_lossy(digits), 8));
        bytes.extend(rest);
    }
    OsString::from_vec(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reads_every_field_even_without_a_source() {
        let mount = Mount {
            root: "/a b//deleted".into(),
            point: "/srv".into(),
            propagation: vec!["shared:7".into(), "master:1".into()],
            file_system: "tmpfs".into(),
            super_options: "rw,size=4k".into(),
        };
        let table = "41 40 0:31 /a\\040b//deleted /srv ro shared:7 master:1 - tmpfs  rw,size=4k\n";
        assert_eq!(parse(table), [mount]);
    }

    #[test]
    fn a_mount_point_keeps_its_bytes() {
        let mounts = parse(b"2 1 0:3 / /\xe9\\0401\\011\\012\\134040 rw - tmpfs \xff rw\n");
        assert_eq!(mounts[0].point, OsString::from_vec(b"/\xe9 1\t\n\\040".to_vec()));
    }
}
