//! Runs the same `docker` commands on a stock engine and on ours. The output must be the same, or a reason must be
//! listed.
//!
//! The cases are in `data/like-docker`; the README there explains their format.

use std::borrow::Cow;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::sync::LazyLock;
use std::thread;

use regex::{Captures, Regex};
use serde_json::Value;
use swarm_testkit::{Daemon, Engine, Lab, Output, StockEngine, require, require_command};

use swarm_e2e::can_run;

use crate::support::differences::{self, Excuse, Side};

/// The API version that both engines support, whatever the client supports.
const API_VERSION: &str = "1.41";
/// The maximum duration of a case in seconds.
const PATIENCE: &str = "60";
const IMAGE: &str = "box:1";

/// Runs before each case. Marks JSON, which [`flat`] splits into lines.
const PROLOGUE: &str = r#"
docker() { command "$DOCKER" "$@"; }
flat() { printf '\001'; cat; printf '\002'; }
mkdir -p "$HOME" && cd "$HOME"
"#;

/// Creates a root file system around busybox, and an image from it.
const IMAGE_SCRIPT: &str = r#"
mkdir -p r/bin r/etc r/proc r/sys r/tmp r/dev r/home/app r/data
cp "$(command -v busybox)" r/bin/busybox
for applet in $(busybox --list | grep -vx busybox); do ln -s busybox "r/bin/$applet"; done
printf 'root:x:0:0::/root:/bin/sh\napp:x:1000:1000::/home/app:/bin/sh\n' > r/etc/passwd
printf 'root:x:0:\napp:x:1000:\nmedia:x:2001:app\n' > r/etc/group
echo f > r/data/f
tar -c -C r . | docker import - "$I"
"#;

#[derive(Debug)]
struct Case {
    name: String,
    commands: String,
    excuses: Vec<Excuse>,
}

#[test]
#[ignore = "long: a wide comparison with stock Docker"]
fn answers_are_the_same_as_dockers() {
    if !(can_run() && require_command("dockerd")) {
        return;
    }
    // Each engine has its own lab, so that both can have the same address.
    let labs = [Lab::new(), Lab::new()];
    let stock = StockEngine::start(labs[0].host("host"), &[]);
    let ours = Daemon::start(labs[1].host("host"), &[]);
    let version = stock.docker(&["version", "--format", "{{.Server.Version}}"]).ok();
    if !require(version.starts_with("20.10."), "the cases are written for Docker 20.10") {
        return;
    }
    run_commands(&stock, "image", IMAGE_SCRIPT).ok();
    run_commands(&ours, "image", IMAGE_SCRIPT).ok();
    let mut differences = compare(&stock, &ours, "engine");
    differences.extend(compare(&stock, &ours, "alone"));
    differences.extend(compare(&stock, &ours, "networks"));
    for engine in [&stock as &dyn Engine, &ours] {
        let address = engine.host().address().to_string();
        run_commands(engine, "init", &format!("docker swarm init --advertise-addr {address}")).ok();
    }
    differences.extend(compare(&stock, &ours, "swarm"));
    assert!(
        differences.is_empty(),
        "{} cases differ:\n{}",
        differences.len(),
        differences.concat()
    );
}

/// Runs the cases of a directory: those of a file in sequence, the files in parallel.
fn compare(
    stock: &(dyn Engine + Sync),
    ours: &(dyn Engine + Sync),
    directory: &str,
) -> Vec<String> {
    let directory = Path::new(env!("CARGO_MANIFEST_DIR")).join("data/like-docker").join(directory);
    let entries = fs::read_dir(directory).expect("the directory of cases");
    let files: Vec<Vec<Case>> =
        entries.map(|entry| read_cases(&entry.expect("a file").path())).collect();
    let answers = |engine: &dyn Engine, cases: &[Case]| -> Vec<String> {
        cases.iter().map(|case| answer(engine, case)).collect()
    };
    thread::scope(|scope| {
        let running: Vec<_> = files
            .iter()
            .map(|cases| {
                let of_stock = scope.spawn(|| answers(stock, cases));
                (cases, of_stock, scope.spawn(|| answers(ours, cases)))
            })
            .collect();
        let mut differences = Vec::new();
        for (cases, stock, ours) in running {
            let stock = stock.join().expect("answers");
            let ours = ours.join().expect("answers");
            let answers = cases.iter().zip(stock.iter().zip(&ours));
            differences.extend(answers.filter_map(|(case, (s, o))| difference(case, s, o)));
        }
        differences
    })
}

fn read_cases(path: &PathBuf) -> Vec<Case> {
    let text = fs::read_to_string(path).expect("a file of cases");
    let mut cases: Vec<Case> = Vec::new();
    for line in text.lines().filter(|line| !line.is_empty() && !line.starts_with('#')) {
        let colon = || panic!("a colon is missing in {}: {line}", path.display());
        if let Some(excuse) = read_excuse(line) {
            cases.last_mut().expect("a case before its excuses").excuses.push(excuse);
            continue;
        }
        let (name, commands) = line.split_once(": ").unwrap_or_else(colon);
        let name = name.to_owned();
        let commands = commands.to_owned();
        cases.push(Case { name, commands, excuses: Vec::new() });
    }
    cases
}

/// Reads a line such as `+ TEXT: REASON`, or returns `None` if the line is a case.
fn read_excuse(line: &str) -> Option<Excuse> {
    let (mark, rest) = line.split_once(' ')?;
    let side = match mark.trim_end_matches('?') {
        "-" => Side::Stock,
        "+" => Side::Ours,
        "=" => Side::Both,
        _ => return None,
    };
    let (text, _reason) = rest.rsplit_once(": ").unwrap_or_else(|| panic!("no reason: {line}"));
    Some(Excuse { side, text: text.to_owned(), is_optional: mark.ends_with('?') })
}

/// Runs shell commands on an engine's host, in their own directory.
fn run_commands(engine: &dyn Engine, name: &str, commands: &str) -> Output {
    let letters = name.chars().filter(char::is_ascii_alphanumeric);
    let name: String = std::iter::once('c').chain(letters).collect::<String>().to_lowercase();
    let docker = engine.docker_command(&[]);
    let mut command = engine.host().command("timeout");
    command.args([PATIENCE, "sh", "-c", &format!("{PROLOGUE}{commands}")]).stdin(Stdio::null());
    for (key, value) in docker.get_envs() {
        match value {
            Some(value) => command.env(key, value),
            None => command.env_remove(key),
        };
    }
    command
        .env("DOCKER", docker.get_program())
        .env("DOCKER_API_VERSION", API_VERSION)
        .env("DOCKER_CLI_HINTS", "false")
        .env("HOME", engine.host().directory().join("cases").join(&name))
        .env("LC_ALL", "C.UTF-8")
        .env("TZ", "UTC")
        .env("A", engine.host().address().to_string())
        .env("I", IMAGE)
        .env("N", &name);
    Output::of(&mut command)
}

/// Returns everything that a case prints, without what differs from run to run.
fn answer(engine: &dyn Engine, case: &Case) -> String {
    let Output { status, stdout, stderr, .. } = run_commands(engine, &case.name, &case.commands);
    let output = format!("{}\n--- stderr\n{}\n--- exit {status}", flat(&stdout), flat(&stderr));
    let output = output.replace(&engine.host().directory().display().to_string(), "ROOT");
    let output = IDENTIFIER.replace_all(&output, |found: &Captures<'_>| {
        let start = found.get(0).map_or(0, |it| it.start());
        let begins_line = start == 0 || output[..start].ends_with('\n');
        let has_digit = found[0].bytes().any(|byte| byte.is_ascii_digit());
        let is_word = found[0].len() == 12 && !has_digit && !begins_line;
        if is_word { found[0].to_owned() } else { "ID".to_owned() }
    });
    let output = NOISE.iter().fold(output, |output, (pattern, word)| {
        Cow::Owned(pattern.replace_all(&output, *word).into_owned())
    });
    output.into_owned()
}

/// Matches identifiers: 12, 25 or 64 characters. Twelve letters without a digit count as a word, unless they begin
/// a line as the IDs of a listing do.
static IDENTIFIER: LazyLock<Regex> =
    LazyLock::new(|| pattern(r"\b([a-z0-9]{12}|[a-z0-9]{25}|[0-9a-f]{64})\b"));

/// Texts that differ between two runs on one engine, or between versions of the client.
static NOISE: LazyLock<Vec<(Regex, &'static str)>> = LazyLock::new(|| {
    let time = r"\d{4}-\d\d-\d\d[T ]\d\d:\d\d:\d\d(\.\d+)?( ?[+-]\d{4}( UTC)?| ?Z)?";
    let age = r"(?i)(less than a second|about a (second|minute)|\d+ (seconds?|minutes?))( ago)?";
    [
        (time, "TIME"),
        (age, "AGE"),
        (r"\b172\.\d+\.\d+\.\d+\b", "ADDRESS"),
        (r"\b([0-9a-f]{2}:){5}[0-9a-f]{2}\b", "MAC"),
        (r":(3[2-9]|[45]\d|6[0-5])\d{3}\b", ":PORT"),
        (r"(?i)(pid|\.Index|timeNano|\.time) = \d+", "$1 = NUMBER"),
        (r"MaskedPaths\[\d+\]", "MaskedPaths[]"),
        (r"  +", "  "),
        // Some versions of the client print more text around an error.
        (r"(?m)^(time=.*|See 'docker .*|Run 'docker .*|)\n", ""),
    ]
    .map(|(text, word)| (pattern(text), word))
    .into()
});

fn pattern(text: &str) -> Regex {
    Regex::new(text).expect("a pattern")
}

/// Splits the JSON that `flat` marked into one line per value.
fn flat(text: &str) -> String {
    let mut parts = text.split(['\u{1}', '\u{2}']);
    let mut flat = parts.next().unwrap_or_default().to_owned();
    while let Some(json) = parts.next() {
        match serde_json::from_str(json) {
            Ok(value) => write_lines(&mut flat, "", &value),
            Err(_) => flat.push_str(json),
        }
        flat.push_str(parts.next().unwrap_or_default());
    }
    flat
}

fn write_lines(lines: &mut String, path: &str, value: &Value) {
    match value {
        Value::Null => {}
        Value::Object(fields) if !fields.is_empty() => {
            fields.iter().for_each(|(key, v)| write_lines(lines, &format!("{path}.{key}"), v));
        }
        Value::Array(items) if !items.is_empty() => {
            let items = items.iter().enumerate();
            items.for_each(|(index, v)| write_lines(lines, &format!("{path}[{index}]"), v));
        }
        value => lines.push_str(&format!("{path} = {value}\n")),
    }
}

/// Newer versions of Docker begin their errors in lower case.
fn with_lower_case_error(line: &str) -> String {
    const ERROR: &str = "Error response from daemon: ";
    match line.split_once(ERROR) {
        Some((before, error)) => format!("{before}{ERROR}{}", error.to_lowercase()),
        None => line.to_owned(),
    }
}

/// Describes how two answers differ from what the case expects.
fn difference(case: &Case, stock: &str, ours: &str) -> Option<String> {
    let lines = |text: &str| -> Vec<String> { text.lines().map(with_lower_case_error).collect() };
    let complaints = differences::compare(&lines(stock), &lines(ours), &case.excuses);
    let Case { name, commands, .. } = case;
    (!complaints.is_empty()).then(|| format!("== {name}: {commands}\n{}\n", complaints.join("\n")))
}
