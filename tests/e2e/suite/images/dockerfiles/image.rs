//! Reads an archive of `docker save`, and describes how its image differs from another one.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io::Read;
use std::path::Path;

use serde_json::{Value, json};
use tar::{Archive, Entry, EntryType};

/// The content of larger files is not shown.
const SHOWN_BYTES_MAX: usize = 400;
/// Files below it hold random text, so they change exactly when their step runs.
const STAMPS: &str = "/ran/";

#[derive(Default)]
pub(super) struct Image {
    /// The description of each path. That of a directory starts with a slash.
    files: BTreeMap<String, String>,
    /// The fields of the config that have an effect.
    settings: BTreeMap<String, Value>,
}

impl Image {
    pub(super) fn read(path: &Path) -> Self {
        let mut archive = Archive::new(File::open(path).expect("open the archive"));
        let mut members = BTreeMap::new();
        for entry in archive.entries().expect("an archive") {
            let mut entry = entry.expect("a member");
            members.insert(name(&entry.path_bytes()), content(&mut entry));
        }
        let member = |name: &Value| &members[&format!("/{}", name.as_str().expect("a name"))][..];
        let parse = |bytes| serde_json::from_slice::<Value>(bytes).expect("JSON");
        let manifest = &parse(member(&json!("manifest.json")))[0];
        let mut image = Self::default();
        for layer in manifest["Layers"].as_array().expect("layers") {
            image.add(member(layer));
        }
        let config = parse(member(&manifest["Config"]));
        let mut settings = config["config"].as_object().expect("a config").clone();
        settings.insert("author".to_owned(), config["author"].clone());
        let defaults = [json!(null), json!(""), json!(false), json!("/")];
        settings.retain(|name, value| name != "ArgsEscaped" && !defaults.contains(value));
        image.settings.extend(settings);
        image
    }

    /// One line for each file and setting that is not as in `other`. An image `FROM scratch` has all its files listed.
    pub(super) fn differences(&self, other: &Self) -> String {
        let is_related =
            self.files.contains_key("/bin/busybox") == other.files.contains_key("/bin/busybox");
        let before = if is_related { &other.files } else { &BTreeMap::new() };
        let mut lines = String::new();
        for path in self.files.keys().chain(before.keys()).collect::<BTreeSet<_>>() {
            let has_content = || self.files.keys().any(|it| is_below(it, path));
            match (self.files.get(path), before.get(path)) {
                (new, old) if new == old => {}
                (None, _) => lines += &format!("{path} is gone\n"),
                (Some(new), None) if new == "/" && has_content() => {}
                (Some(_), _) if path.starts_with(STAMPS) => lines += &format!("{path}\n"),
                (Some(new), _) => lines += &format!("{path}{new}\n"),
            }
        }
        for name in self.settings.keys().chain(other.settings.keys()).collect::<BTreeSet<_>>() {
            let value = self.settings.get(name);
            if value != other.settings.get(name) && (is_related || value.is_some()) {
                lines += &format!("{name}: {}\n", value.unwrap_or(&Value::Null));
            }
        }
        lines
    }

    fn add(&mut self, layer: &[u8]) {
        let mut added = BTreeMap::<String, String>::new();
        for entry in Archive::new(layer).entries().expect("a layer") {
            let mut entry = entry.expect("an entry");
            let path = name(&entry.path_bytes());
            let (directory, file) = path.rsplit_once('/').expect("a slash");
            if file == ".wh..wh..opq" {
                self.files.retain(|it, _| !is_below(it, directory));
            } else if let Some(file) = file.strip_prefix(".wh.") {
                let gone = format!("{directory}/{file}");
                self.files.retain(|it, _| *it != gone && !is_below(it, &gone));
            } else if entry.header().entry_type() == EntryType::Link {
                let first = name(&entry.link_name_bytes().expect("a target"));
                added.insert(path, added[&first].clone());
            } else if !file.is_empty() {
                added.insert(path, describe(&mut entry));
            }
        }
        for (path, description) in added {
            let is_directory = description.starts_with('/');
            let old = self.files.insert(path.clone(), description);
            if !is_directory && old.is_some_and(|old| old.starts_with('/')) {
                self.files.retain(|it, _| !is_below(it, &path));
            }
        }
    }
}

/// The content or kind of an entry, then its mode and owner unless they are the usual ones.
fn describe(entry: &mut Entry<impl Read>) -> String {
    let header = entry.header().clone();
    let (mut text, usual_mode) = match header.entry_type() {
        EntryType::Directory => ("/".to_owned(), 0o755),
        EntryType::Symlink => {
            let target = entry.link_name_bytes().expect("a target");
            (format!(" -> {}", String::from_utf8_lossy(&target)), 0o777)
        }
        EntryType::Regular => match String::from_utf8(content(entry)) {
            Ok(text) if text.len() <= SHOWN_BYTES_MAX => {
                (format!(" {:?}", text.trim_suffix('\n')), 0o644)
            }
            _ => (" binary".to_owned(), 0o644),
        },
        other => (format!(" {other:?}"), 0o644),
    };
    let mode = header.mode().expect("a mode") & 0o7777;
    if mode != usual_mode {
        text += &format!(" {mode:o}");
    }
    let uid = header.uid().expect("a user");
    let gid = header.gid().expect("a group");
    if (uid, gid) != (0, 0) {
        text += &format!(" {uid}:{gid}");
    }
    text
}

fn content(entry: &mut impl Read) -> Vec<u8> {
    let mut bytes = Vec::new();
    entry.read_to_end(&mut bytes).expect("read an entry");
    bytes
}

/// The absolute form of a path in an archive.
fn name(path: &[u8]) -> String {
    format!("/{}", path.escape_ascii().to_string().trim_start_matches("./").trim_matches('/'))
}

fn is_below(path: &str, directory: &str) -> bool {
    path.strip_prefix(directory).is_some_and(|rest| rest.starts_with('/'))
}
