use std::process::Command;

use super::*;

/// Runs the script in a new project, and describes what becomes of its folder `f`.
fn outcome(script: &str, uploads: &[&str], ignores: &[&str]) -> String {
    let project = tempfile::tempdir().expect("a directory");
    let directory = project.path();
    let script = format!("set -e; mkdir f; touch compose.yaml; {script}");
    let made = Command::new("sh").args(["-c", &script]).current_dir(directory).output();
    assert!(made.expect("a shell").status.success(), "{script}");
    let [uploads, ignores] =
        [uploads, ignores].map(|all| Vec::from_iter(all.iter().map(|it| (*it).to_owned())));
    let git = &Git::open(directory);
    let contents =
        Reader { directory, git, uploads: &uploads, ignores: &ignores, is_written: true }.read("f");
    if let Some(obstacle) = contents.obstacle {
        return obstacle.to_string();
    }
    let files = contents.bundle.files.iter().map(|(path, entry)| match entry {
        Entry::File { mode, .. } => format!("{path}:{mode:o}"),
        _ => path.clone(),
    });
    let seeds = contents.bundle.seeds.keys().map(|path| format!("+{path}"));
    let words = files.chain(seeds).chain(contents.ignored.map(|path| format!("-{path}")));
    Vec::from_iter(words).join(" ").trim().to_owned()
}

#[test]
fn git_says_what_travels() {
    const TRACK: &str = "git init --quiet; git add .";
    for (script, expected) in [
        (
            format!("umask 077; printf '\\0' >f/logo; touch f/run; chmod 700 f/run; {TRACK}"),
            "logo:644 run:755",
        ),
        (format!("echo /f >.gitignore; echo rows >f/db; {TRACK}"), "-f"),
        (format!("echo /f >.gitignore; {TRACK}"), ""),
        (format!("printf 'SQLite format 3\\0' >f/db; {TRACK}"), "+ +db"),
        (format!("echo 'f/*.db' >.gitignore; touch f/a.db f/conf; {TRACK}"), "conf:644 -f/a.db"),
        (format!("{TRACK}; mkdir f/empty; touch f/new"), "new:644"),
        (format!("{TRACK}; printf '\\0' >f/db"), "f/db may be data that a local run has written"),
    ] {
        assert_eq!(outcome(&script, &[], &[]), expected, "{script}");
    }
}

#[test]
fn without_a_repository_only_text_travels() {
    for (script, expected) in [
        (
            "mkdir f/a f/empty; touch f/a/b; ln -s a f/link; umask 077; touch f/key",
            "a empty key:600 link a/b:644",
        ),
        ("printf 'SQLite format 3\\0' >f/db", "f/db may be data that a local run has written"),
        ("echo f/ >.gitignore; echo rows >f/db", "-f"),
        (
            "mkfifo f/pipe",
            "f/pipe is neither a file, a directory nor a link, or its name is not UTF-8",
        ),
        ("yes | head -c 34M >f/large", "it has more than 5000 files or 32 MiB"),
    ] {
        let sorted = |text: &str| BTreeSet::from_iter(text.split(' ').map(str::to_owned));
        assert_eq!(sorted(&outcome(script, &[], &[])), sorted(expected), "{script}");
    }
}

#[test]
fn labels_have_the_last_word() {
    let script = "echo f/ >.gitignore; printf '\\0' >f/db; touch f/log";
    assert_eq!(outcome(script, &["f"], &["f/log"]), "+ +db");
    assert_eq!(outcome(script, &["f/db"], &[]), "+ +db -f/log");
    assert_eq!(outcome("printf '\\0' >f/db", &[], &["f"]), "");
}

#[test]
fn a_submodule_has_its_own_rules_and_must_be_checked_out() {
    let script = "export GIT_AUTHOR_NAME=a GIT_AUTHOR_EMAIL=a@example.com GIT_COMMITTER_NAME=a GIT_COMMITTER_EMAIL=a@example.com
        (git init --quiet other; cd other; echo '*.db' >.gitignore; git add .; git commit --quiet -m a)
        git init --quiet; git -c protocol.file.allow=always submodule --quiet add ./other f/sub; touch f/sub/a.db";
    assert_eq!(outcome(script, &[], &[]), "sub sub/.gitignore:644 -f/sub/a.db");
    let emptied =
        outcome(&format!("{script}; git submodule --quiet deinit --force f/sub"), &[], &[]);
    assert!(emptied.contains("f/sub is not checked out"), "{emptied}");
}
