//! Whole Dockerfiles, from their text to the plan.

mod plans;
mod refusals;

use serde_json::{Value, json};

use crate::{Error, Options, Plan};

fn options() -> Options {
    Options {
        target_platform: "linux/arm/v7".to_owned(),
        build_platform: "linux/amd64".to_owned(),
        ..Options::default()
    }
}

/// Every base has the `defaults` for its containers.
fn plan_on(text: impl AsRef<[u8]>, options: &Options, defaults: Value) -> Result<Plan, Error> {
    let config = json!({ "os": "linux", "config": defaults });
    crate::fuzzing::plan(text.as_ref(), options, config.as_object().unwrap())
}

fn plan(text: impl AsRef<[u8]>) -> Result<Plan, Error> {
    plan_on(text, &options(), json!({ "Env": ["PATH=/bin"], "Cmd": ["sh"] }))
}

#[test]
fn the_credentials_of_a_source_are_not_shown() {
    let plan = plan("FROM a\rADD https://me:s3cret@example.com/a@b /\r").unwrap();
    let titles = plan.nodes.iter().filter_map(|node| node.title.as_deref());
    assert_eq!(titles.filter(|title| title.contains("https://xxxxx@example.com/a@b")).count(), 2);
    assert_eq!(plan.history[0].created_by, "ADD https://xxxxx@example.com/a@b / # buildkit");
    for (given, shown) in [
        ("HTTPS://s3cret", "HTTPS://xxxxx"),
        ("ssh://me:s3cret", "ssh://xxxxx"),
        ("ssh://git", "ssh://git"),
    ] {
        assert_eq!(
            crate::text::without_credentials(&format!("ADD {given}@a/b /")),
            format!("ADD {shown}@a/b /")
        );
    }
}
