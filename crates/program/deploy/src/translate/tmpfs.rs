//! The options of a tmpfs.

use serde_json::{Value, json};
use swarm_docker_values::parse_size;

use super::notes::Notes;
use crate::project::{Keys, Mount, MountKind, text_of};

/// Every tmpfs has these, or the mount itself says so.
const IMPLIED: [&str; 5] = ["ro", "rw", "nodev", "noexec", "nosuid"];
const FLAGS: [&str; 8] =
    ["exec", "suid", "dev", "atime", "noatime", "relatime", "strictatime", "nodiratime"];
const NUMBERS: [&str; 3] = ["uid", "gid", "nr_inodes"];
const MODE_MAX: u64 = 0o7777;

/// Reads an entry such as `/run:size=10m,ro`.
pub(super) fn short_form(entry: &str) -> Mount {
    let (target, options) = entry.split_once(':').unwrap_or((entry, ""));
    let pairs =
        options.split_terminator(',').map(|option| option.split_once('=').unwrap_or((option, "")));
    let tmpfs: Keys = pairs.map(|(name, value)| (name.to_owned(), value.into())).collect();
    Mount {
        kind: MountKind::Tmpfs,
        target: target.to_owned(),
        read_only: tmpfs.contains_key("ro"),
        tmpfs,
        ..Mount::default()
    }
}

/// The `size`, the `mode`, and the other `options` in the API's form.
pub(super) fn options(notes: &mut Notes, path: &str, given: &Keys) -> Value {
    let mut result = json!({});
    let mut others = Vec::new();
    for (name, value) in given.iter().filter(|(name, _)| !IMPLIED.contains(&name.as_str())) {
        let text = text_of(value);
        // The short form has a mode in octal digits.
        let mode = value.as_u64().or_else(|| u64::from_str_radix(&text, 8).ok());
        let is_number = |text: &str| text.parse::<u32>().is_ok();
        match (name.as_str(), parse_size(&text), mode) {
            ("size", Some(bytes), _) => result["size"] = bytes.into(),
            ("size", ..) if text.strip_suffix('%').is_some_and(is_number) => {
                others.push(json!([name, text]))
            }
            ("size", ..) => {
                notes.refuse(path, format!("the size {value} must be an amount such as 64m"))
            }
            ("mode", _, Some(mode @ ..=MODE_MAX)) => result["mode"] = mode.into(),
            (name, ..) if NUMBERS.contains(&name) && is_number(&text) => {
                others.push(json!([name, text]))
            }
            (name, ..) if FLAGS.contains(&name) && text.is_empty() => others.push(json!([name])),
            _ => notes.refuse(
                path,
                format!("the option {name} is unknown, or can't have the value {value}"),
            ),
        }
    }
    if !others.is_empty() {
        result["options"] = others.into();
    }
    result
}
