//! Tests the executable as a user sees it, without a daemon. This file also makes `cargo test` build `swarm`, which the
//! end-to-end tests of other crates start.

use std::process::{Command, Output};

fn swarm(arguments: &[&str]) -> Output {
    Command::new(env!("CARGO_BIN_EXE_swarm")).args(arguments).output().expect("it starts")
}

fn output_text(output: &Output) -> String {
    [&output.stdout[..], &output.stderr[..]].concat().iter().map(|&byte| char::from(byte)).collect()
}

#[test]
fn prints_its_version() {
    for flag in ["--version", "-v", "-V", "version"] {
        let output = swarm(&[flag]);
        assert!(output.status.success());
        assert_eq!(
            output_text(&output).trim(),
            concat!("swarm version ", env!("CARGO_PKG_VERSION")),
            "{flag}"
        );
    }
}

#[test]
fn help_lists_both_generations() {
    for arguments in [&["--help"][..], &["help"], &["h"], &["--debug"]] {
        let output = swarm(arguments);
        assert!(output.status.success(), "{arguments:?}");
        let output_text = output_text(&output);
        let (modern, standalone) =
            output_text.split_once("Standalone Swarm:\n").expect("a heading");
        for name in ["  daemon ", "  backup ", "  restore ", "  demo ", "-v, --version"] {
            assert!(modern.contains(name), "{name}: {output_text}");
        }
        for name in ["create, c", "list, l", "manage, m", "join, j", "interlock"] {
            assert!(standalone.contains(&format!("  {name} ")), "{name}: {output_text}");
        }
        for flag in ["--debug", "--log-level, -l", "--experimental"] {
            assert!(standalone.contains(flag), "{flag}: {output_text}");
        }
        assert!(!output_text.contains("hello-web"), "{output_text}");
    }
}

#[test]
fn help_covers_the_commands_of_both_generations() {
    for (arguments, expect) in [
        (&["help", "manage"][..], "Usage: swarm manage [OPTIONS] <discovery>"),
        (&["h", "j"], "Usage: swarm join [OPTIONS] <discovery>"),
        (&["join", "--help"], "docker swarm join --token TOKEN HOST:2377"),
        (&["help", "interlock"], "Usage: swarm interlock [OPTIONS] <COMMAND>"),
        (&["help", "daemon"], "Usage: swarm daemon [OPTIONS]"),
    ] {
        let output = swarm(arguments);
        assert!(output.status.success(), "{arguments:?}");
        assert!(output_text(&output).contains(expect), "{arguments:?}: {}", output_text(&output));
    }
}

#[test]
fn errors_name_unknown_flags_and_commands() {
    for (arguments, expect) in [
        (&["daemon", "--no-such-flag"][..], "--no-such-flag"),
        (&["daemon", "--userns-remap=default"], "userns-remap"),
        (&["daemon", "--log-level", "chatty"], "invalid logging level: chatty"),
        (&["daemon", "--bip", "300.1.1.1/24"], "300.1.1.1/24"),
        (&["deamon"], "deamon"),
        (&["init"], "use \"docker swarm init\""),
        (&["-f", "a.yaml", "up", "-d"], "use \"swarm deploy\""),
        (&["mange"], "'manage'"),
        (&["hlep"], "'help'"),
        (&["help", "nope"], "unrecognized subcommand 'nope'"),
    ] {
        let output = swarm(arguments);
        assert!(!output.status.success(), "{arguments:?}");
        assert!(output_text(&output).contains(expect), "{arguments:?}: {}", output_text(&output));
    }
}

/// In dockerd these options confine containers or clients. Ignoring them would grant access that the user meant to
/// prevent.
#[test]
fn refuses_unsupported_options_that_confine() {
    let directory = tempfile::tempdir().expect("a directory");
    let file = directory.path().join("daemon.json");
    for (flag, key, value) in [
        ("--userns-remap=default", "userns-remap", r#""default""#),
        ("--authorization-plugin=x", "authorization-plugins", r#"["x"]"#),
        ("--rootless", "rootless", "true"),
    ] {
        std::fs::write(&file, format!(r#"{{"{key}": {value}}}"#)).expect("written");
        let by_file = format!("--config-file={}", file.display());
        let expect = format!("{}=", flag[2..].split('=').next().unwrap_or_default());
        for argument in [flag, &by_file] {
            let output = swarm(&["daemon", "--validate", argument]);
            assert!(!output.status.success(), "{argument}");
            assert!(output_text(&output).contains(&expect), "{argument}: {}", output_text(&output));
        }
    }
}

#[test]
fn refuses_an_invalid_configuration_file() {
    let directory = tempfile::tempdir().expect("a directory");
    let file = directory.path().join("daemon.json");
    let file = file.to_str().expect("a plain path");
    for (content, arguments, expect) in [
        (r#"{"nope": 1}"#, &[][..], "don't match any configuration option: nope"),
        (r#"{"mtu": 1400}"#, &["--mtu=1300"], "both as a flag and in the configuration file: mtu"),
        (r#"{"log-level": "chatty"}"#, &[], "invalid logging level: chatty"),
        (r#"{"log-driver": "splunk"}"#, &["--validate"], "no log driver named 'splunk'"),
        (r#"{"mtu": "wide"}"#, &[], "wide"),
        ("{", &[], "EOF"),
    ] {
        std::fs::write(file, content).expect("written");
        let output = swarm(&[&["daemon", "--config-file", file], arguments].concat());
        assert!(!output.status.success(), "{content}");
        assert!(output_text(&output).contains(expect), "{content}: {}", output_text(&output));
    }
}

#[test]
fn completes_commands_in_each_shell() {
    for (shell, begin) in [("bash", "_swarm() {"), ("zsh", "#compdef swarm"), ("fish", "function")]
    {
        let output = swarm(&["completion", shell]);
        assert!(output.status.success(), "{shell}");
        let script = output_text(&output);
        assert!(script.contains(begin), "{shell}: {script}");
        for word in [
            "daemon",
            "exec-root",
            "manage",
            "replication-ttl",
            "list-plugins",
            "swarm-tls-ca-cert",
        ] {
            assert!(script.contains(word), "{shell}: {word}");
        }
        assert!(!script.contains("hello-web"), "{shell}");
    }
    assert!(!swarm(&["completion", "csh"]).status.success());
}

#[test]
fn writes_a_man_page_for_each_command() {
    let directory = tempfile::tempdir().expect("a directory");
    let output = swarm(&["man-pages", directory.path().to_str().expect("a plain path")]);
    assert!(output.status.success(), "{}", output_text(&output));
    for (page, text) in [
        ("swarm", "swarm\\-manage(1)"),
        ("swarm-daemon", "\\-\\-data\\-root"),
        ("swarm-join", "SWARM_DISCOVERY"),
        ("swarm-interlock", "\\-\\-swarm\\-url"),
    ] {
        let page = directory.path().join(format!("{page}.1"));
        let page = std::fs::read_to_string(page).expect("a page");
        assert!(page.contains(text), "{text}: {page}");
    }
}

#[test]
fn accepts_the_configuration_files_of_the_package_and_every_key_of_dockerd() {
    for file in [
        "../../../packaging/files/daemon.json",
        "../../../packaging/files/examples/daemon.json",
        "tests/dockerd.json",
    ] {
        let file = concat!(env!("CARGO_MANIFEST_DIR"), "/").to_owned() + file;
        let output = swarm(&["daemon", "--validate", "--config-file", &file]);
        assert!(output.status.success(), "{}", output_text(&output));
    }
}
