//! The documents against each other and against the code: links resolve, and the reference pages are complete.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use regex::Regex;
use swarm_testkit::{Output, swarm_binary};

/// The root of the repository. Cargo runs tests in their package's directory.
pub(crate) fn repository() -> PathBuf {
    fs::canonicalize("../..").expect("the repository")
}

/// Returns the files with this extension in a directory and below it, sorted.
pub(crate) fn files(directory: &Path, extension: &str) -> Vec<PathBuf> {
    let mut found = Vec::new();
    for entry in fs::read_dir(directory).expect("list a directory").flatten() {
        if entry.file_type().is_ok_and(|kind| kind.is_dir()) {
            found.extend(files(&entry.path(), extension));
        } else if entry.path().extension().is_some_and(|it| it == extension) {
            found.push(entry.path());
        }
    }
    found.sort();
    found
}

/// Returns the pages in the guide's directories, each with a name such as `operations/nodes`.
pub(crate) fn guide_pages() -> Vec<(String, PathBuf)> {
    let guide = repository().join("docs/guide");
    let mut pages = Vec::new();
    for path in files(&guide, "md") {
        let name = path.strip_prefix(&guide).expect("a page of the guide").with_extension("");
        if name != Path::new("README") {
            pages.push((name.to_string_lossy().into_owned(), path));
        }
    }
    pages
}

pub(crate) fn read(path: impl AsRef<Path>) -> String {
    fs::read_to_string(repository().join(path)).expect("read a file")
}

/// Returns the first group of each match.
pub(crate) fn find(pattern: &str, text: &str) -> Vec<String> {
    let pattern = Regex::new(pattern).expect("a pattern");
    pattern.captures_iter(text).map(|found| found[1].to_owned()).collect()
}

/// Like [`find`], in the Rust files of these directories.
fn find_in_code(pattern: &str, directories: &[&str]) -> BTreeSet<String> {
    let paths = directories.iter().flat_map(|directory| files(&repository().join(directory), "rs"));
    let found: BTreeSet<String> =
        find(pattern, &paths.map(read).collect::<String>()).into_iter().collect();
    assert!(!found.is_empty(), "the code has no {pattern}");
    found
}

/// Returns a document without its blocks of code.
fn prose(path: &Path) -> String {
    let blocks = Regex::new(r"(?ms)^ *```.*?^ *```").expect("a pattern");
    blocks.replace_all(&read(path), "").into_owned()
}

/// Returns the anchors that GitHub gives to the headings of a document.
fn anchors(path: &Path) -> Vec<String> {
    let anchor = |heading: String| {
        let mut anchor = heading.to_lowercase().replace(' ', "-");
        anchor.retain(|it| it.is_alphanumeric() || matches!(it, '-' | '_'));
        anchor
    };
    find(r"(?m)^#+ (.*)", &prose(path)).into_iter().map(anchor).collect()
}

#[test]
fn links_and_anchors_resolve() {
    let root = repository();
    let mut documents = files(&root.join("docs"), "md");
    documents.extend(files(&root.join("examples"), "md"));
    let others =
        ["README.md", "CHANGELOG.md", "CONTRIBUTING.md", "SECURITY.md", "tests/machines/README.md"];
    documents.extend(others.map(|path| root.join(path)));
    let mut broken = Vec::new();
    for document in documents {
        for link in find(r"\]\(([^):\s]+)\)", &prose(&document)) {
            let (path, anchor) = link.split_once('#').unwrap_or((&link, ""));
            let target =
                if path.is_empty() { document.clone() } else { document.with_file_name(path) };
            if !target.exists()
                || !(anchor.is_empty() || anchors(&target).iter().any(|it| it == anchor))
            {
                broken.push(format!("{}: {link}", document.display()));
            }
        }
    }
    assert!(broken.is_empty(), "{broken:#?}");
}

#[test]
fn the_tests_of_advisories_exist() {
    let named =
        find(r"`([a-z0-9]+(?:_[a-z0-9]+){2,})`", &read(repository().join("docs/advisories.md")));
    let tests = find_in_code(r"\bfn (\w+)\(\)", &["crates", "tests/e2e"]);
    let missing: Vec<_> = named.iter().filter(|name| !tests.contains(*name)).collect();
    assert!(!named.is_empty() && missing.is_empty(), "{missing:#?}");
}

#[test]
fn the_index_has_every_page_of_the_guide() {
    let index = read("docs/guide/README.md");
    for (name, _) in guide_pages() {
        assert!(index.contains(&format!("]({name}.md)")), "{name} is missing");
    }
}

#[test]
fn every_flag_and_key_of_the_daemon_is_listed() {
    let help = Output::of(Command::new(swarm_binary()).args(["daemon", "--help"])).ok();
    let flags = find(r"(?m)^ {2,6}(?:-\w, )?--([\w-]+)", &help);
    assert!(flags.iter().any(|flag| flag == "data-root"), "{help}");
    // The keys whose names differ from their flags'.
    let keys = find(
        r#"(?m)^    \("([\w-]+)", "[\w-]+"\),"#,
        &read("crates/program/daemon/src/config_file.rs"),
    );
    let listed = find(r#"`(?:--|")?([\w-]+)"#, &read("docs/guide/reference/daemon.md"));
    let missing: Vec<_> = flags
        .iter()
        .chain(&keys)
        .filter(|it| !["help", "version"].contains(&it.as_str()) && !listed.contains(it))
        .collect();
    assert!(missing.is_empty(), "docs/guide/reference/daemon.md lacks {missing:?}");
}

#[test]
fn every_endpoint_is_listed() {
    let mut listed: Vec<String> = Vec::new();
    for path in find(r"`(?:[A-Z]+ )?(…?/[^` ]+)`", &read("docs/guide/reference/api.md")) {
        // `…` stands for the path before, without its last part.
        let before = listed.last().and_then(|last| last.rsplit_once('/')).unwrap_or_default().0;
        listed.push(path.replace('…', before));
    }
    let is_listed = |route: &str| match route.split_once("{*") {
        Some((start, _)) => listed.iter().any(|path| path.starts_with(start)),
        None => listed.iter().any(|path| path == route),
    };
    let mut missing = find_in_code(r#"\.route\(\s*"(/[^"]+)""#, &["crates/program/api/src"]);
    missing.retain(|route| !is_listed(route));
    assert!(missing.is_empty(), "docs/guide/reference/api.md lacks {missing:?}");
}
