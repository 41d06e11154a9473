//! Reads the commands in a page's `console` blocks, and turns the output that it shows into patterns.

use regex::Regex;

/// What differs from run to run in any output: omissions, times, IDs, keys, sizes and our version.
const VARYING: &str = r"(?x)
    \ ?(\.\.\.|…)\ ?
    | \d{4}-\d\d-\d\dT[\d:.]+Z | \d\d:\d\d:\d\d | \d+\ (second|minute)s?
    | SWM(TKN|KEY)-\S+ | \b[a-z0-9]{25}\b | \b[0-9a-f]{64}\b | ^[a-z0-9]{12}\x20
    | \b[\d.]+\ (bytes|kB|GB) | \b0\.2\.0\b";

#[derive(Debug, PartialEq)]
pub(super) struct Command {
    pub(super) line: usize,
    /// The name before the prompt, as in `manager-1$`.
    pub(super) host: Option<String>,
    pub(super) text: String,
    pub(super) output: Vec<String>,
}

pub(super) fn commands(page: &str) -> Vec<Command> {
    let prompt = Regex::new(r"^([\w-]+)?\$ (.*)").expect("a pattern");
    let mut commands: Vec<Command> = Vec::new();
    // The number of commands before the block that is open.
    let mut block = None;
    for (line, text) in (1..).zip(page.lines().map(str::trim)) {
        if text.starts_with("```") {
            block = (text == "```console").then_some(commands.len());
        } else if let Some(first) = block {
            match (prompt.captures(text), commands[first..].last_mut()) {
                (Some(found), _) => commands.push(Command {
                    line,
                    host: found.get(1).map(|host| host.as_str().to_owned()),
                    text: found[2].to_owned(),
                    output: Vec::new(),
                }),
                (None, Some(last)) if last.text.ends_with(['\\', '|']) => {
                    last.text = format!("{}\n{text}", last.text);
                }
                (None, Some(last)) => last.output.push(text.to_owned()),
                (None, None) => {}
            }
        }
    }
    commands
}

/// Returns a pattern for each shown line. It matches a whole line after [`squeeze`].
pub(super) fn patterns(shown: &[String], varying: &[String]) -> Vec<Regex> {
    let all: Vec<String> =
        varying.iter().map(String::as_str).chain([VARYING]).map(|it| format!("(?:{it})")).collect();
    let varying = Regex::new(&all.join("|")).expect("patterns for what varies");
    let pattern = |line: String| {
        let fixed: Vec<String> = varying.split(&line).map(regex::escape).collect();
        Regex::new(&format!("^{}$", fixed.join(".*"))).expect("a pattern")
    };
    shown.iter().map(|line| squeeze(line)).filter(|line| !line.is_empty()).map(pattern).collect()
}

/// Leaves one blank between words, since the width of a column depends on its content.
pub(super) fn squeeze(line: &str) -> String {
    line.split_whitespace().collect::<Vec<_>>().join(" ")
}

#[test]
fn commands_are_read_from_console_blocks() {
    let page = "```text\n$ no\n```\n  ```console\n  $ a \\\n    b\n  out\n  two$ c\n  ```\nprose";
    let expect = [
        Command { line: 5, host: None, text: "a \\\nb".into(), output: vec!["out".into()] },
        Command { line: 8, host: Some("two".into()), text: "c".into(), output: Vec::new() },
    ];
    assert_eq!(commands(page), expect);
}

#[test]
fn only_what_varies_may_differ() {
    for (shown, printed, expect) in [
        ("reachable", "reachable", true),
        ("reachable", "unreachable", false),
        ("... Pending 1 second ago  \"why\"", "x web.1 Pending 12 seconds ago \"why\"", true),
        ("... Pending 1 second ago  \"why\"", "x web.1 Running 12 seconds ago \"why\"", false),
        ("09zjh0juagxz   web.1", "6tmi6zk0vknj web.1", true),
        ("09zjh0juagxz   web.1", "6tmi6zk0vknj web.2", false),
    ] {
        let pattern = &patterns(&[shown.to_owned()], &[])[0];
        assert_eq!(pattern.is_match(printed), expect, "{shown} and {printed}");
    }
}
