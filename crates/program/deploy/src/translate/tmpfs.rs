//! The options of a tmpfs.

use swarm_docker_values::parse_size;

use super::notes::Notes;
use crate::project::{FileMode, Mount, MountKind, Named, TmpfsOptions};

/// Every tmpfs has these, or the mount itself says so.
const IMPLIED: [&str; 5] = ["ro", "rw", "nodev", "noexec", "nosuid"];
const FLAGS: [&str; 8] =
    ["exec", "suid", "dev", "atime", "noatime", "relatime", "strictatime", "nodiratime"];
const NUMBERS: [&str; 3] = ["uid", "gid", "nr_inodes"];
const MODE_MAX: u32 = 0o7777;

/// Reads an entry such as `/run:size=10m,ro`.
pub(super) fn short_form(notes: &mut Notes, path: &str, entry: &str) -> Mount {
    let (target, options) = entry.split_once(':').unwrap_or((entry, ""));
    let pairs =
        options.split_terminator(',').map(|option| option.split_once('=').unwrap_or((option, "")));
    // They are sorted, since another order in the file must not replace the tasks.
    let given: Named<&str> = pairs.map(|(name, text)| (name.to_owned(), text)).collect();
    let mut tmpfs = TmpfsOptions::default();
    for (name, text) in given.iter().filter(|(name, _)| !IMPLIED.contains(&name.as_str())) {
        if apply(name, text, &mut tmpfs).is_none() {
            refuse(notes, path, name, text);
        }
    }
    Mount {
        kind: MountKind::Tmpfs,
        target: target.to_owned(),
        read_only: given.contains_key("ro"),
        tmpfs,
        ..Mount::default()
    }
}

/// Refuses a size or a mode that is out of range, whichever syntax it came in.
pub(super) fn check(notes: &mut Notes, path: &str, options: &TmpfsOptions) {
    if let Some(size @ ..=0) = options.size {
        refuse(notes, path, "size", &size.to_string());
    }
    if let Some(FileMode(mode)) = options.mode.filter(|mode| mode.0 > MODE_MAX) {
        refuse(notes, path, "mode", &format!("{mode:o}"));
    }
}

/// `None` if the option is unknown, or can't have this value.
fn apply(name: &str, text: &str, tmpfs: &mut TmpfsOptions) -> Option<()> {
    let is_share = name == "size" && text.strip_suffix('%').is_some_and(is_number);
    match name {
        _ if is_share || (NUMBERS.contains(&name) && is_number(text)) => {
            tmpfs.options.push(vec![name.to_owned(), text.to_owned()]);
        }
        _ if FLAGS.contains(&name) && text.is_empty() => tmpfs.options.push(vec![name.to_owned()]),
        "size" => tmpfs.size = Some(parse_size(text)?.try_into().ok()?),
        "mode" => tmpfs.mode = Some(FileMode(u32::from_str_radix(text, 8).ok()?)),
        _ => return None,
    }
    Some(())
}

fn is_number(text: &str) -> bool {
    text.parse::<u32>().is_ok()
}

fn refuse(notes: &mut Notes, path: &str, name: &str, text: &str) {
    if name == "size" {
        notes.refuse(path, format!("the size {text:?} must be an amount such as 64m"));
    } else {
        notes.refuse(
            path,
            format!("the option {name} is unknown, or can't have the value {text:?}"),
        );
    }
}
