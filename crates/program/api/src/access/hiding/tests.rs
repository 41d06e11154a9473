use std::collections::{BTreeMap, BTreeSet};

use serde_json::json;

use super::*;
use crate::wire::structures::{Structures, structures};

/// The objects that the API shows.
const ROOTS: [&str; 8] =
    ["Swarm", "SwarmInfo", "Node", "Service", "Task", "Secret", "Config", "Volume"];

/// A value of this type, in which each text names the field that holds it.
fn sample(structures: &Structures, kind: &str, field: &str) -> Value {
    let inner = |wrapper| kind.strip_circumfix(wrapper, '>');
    let text = format!("NAME=[{field}]");
    match (inner("Option<"), inner("Vec<"), structures.get(kind), kind) {
        (Some(inner), ..) => sample(structures, inner, field),
        (_, Some(inner), ..) => json!([sample(structures, inner, field)]),
        (_, _, Some(fields), _) => {
            let samples = fields.iter().map(|(key, inner)| {
                (key.clone(), sample(structures, inner, &format!("{kind}.{key}")))
            });
            Value::Object(samples.collect())
        }
        (.., "String" | "serde_json::Value") => json!(text),
        (.., "Map") => json!({ "key": text }),
        (.., "bool" | "i32" | "u32" | "i64" | "u64" | "Ratio") => Value::Null,
        _ => panic!("{field} has the unknown type {kind}"),
    }
}

fn fields_in(value: &Value) -> BTreeSet<String> {
    let text = value.to_string();
    text.split("NAME=[").skip(1).filter_map(|it| Some(it.split_once(']')?.0.to_owned())).collect()
}

#[test]
fn every_field_has_a_rule_and_follows_it() {
    let structures = structures();
    let mut objects = json!(ROOTS.map(|root| sample(&structures, root, "")));
    let all = fields_in(&objects);
    hide(&mut objects);
    let shown = fields_in(&objects);

    let lines = include_str!("fields.txt").lines().skip(1).filter_map(|line| line.split_once(": "));
    let rules: BTreeMap<String, bool> = lines
        .flat_map(|(name, keys)| keys.split(' ').map(move |key| (name, key)))
        .map(|(name, key)| {
            (format!("{name}.{}", key.trim_start_matches('!')), !key.starts_with('!'))
        })
        .collect();
    for field in &all {
        assert_eq!(rules.get(field), Some(&shown.contains(field)), "whether viewers see {field}");
    }
    assert_eq!(rules.len(), all.len(), "a rule names no field");
}

#[test]
fn hides_the_same_in_the_objects_of_a_node() {
    let labels = json!({ "Env": "a", "Data": "b", "Output": "c" });
    for (mut given, expect) in [
        (
            json!({ "Config": { "Env": ["A=1=2", "B=", "C"], "Labels": labels } }),
            json!({ "Config": { "Env": ["A=<hidden>", "B=<hidden>", "C"], "Labels": labels } }),
        ),
        (
            json!({ "LogConfig": { "Type": "splunk", "Config": { "splunk-token": "t" } } }),
            json!({ "LogConfig": { "Type": "splunk", "Config": { "splunk-token": HIDDEN } } }),
        ),
        (
            json!({ "Networks": { "Labels": { "DriverOpts": { "a": "b" } } } }),
            json!({ "Networks": { "Labels": { "DriverOpts": { "a": HIDDEN } } } }),
        ),
        (json!({ "Log": [{ "Output": "t" }] }), json!({ "Log": [{ "Output": HIDDEN }] })),
        (
            json!({ "Env": [{ "Name": "A", "Value": "t" }] }),
            json!({ "Env": [{ "Name": "A", "Value": HIDDEN }] }),
        ),
        (json!({ "ContainerConfig": { "Cmd": ["|1 A=t"] } }), json!({})),
        (json!({ "HttpProxy": "http://a:t@proxy" }), json!({ "HttpProxy": HIDDEN })),
        (
            json!({ "Action": "exec_create: login t", "status": "exec_start: login t" }),
            json!({ "Action": "exec_create", "status": "exec_start" }),
        ),
    ] {
        hide(&mut given);
        assert_eq!(given, expect);
    }
}

#[test]
fn passes_on_nothing_but_json() {
    let shows = |object: &mut Value| {
        hide(object);
        *object != 0
    };
    for (text, expect) in [
        ("[]\n", Some("[]\n")),
        ("[0, 1, 0, 2]", Some("[1,2]\n")),
        ("0", None),
        (r#" [{"Data":"dA=="}, 1]"#, Some("[{},1]\n")),
        ("[0, 1, 0, 2]", Some("[1,2]\n")),
        ("0", None),
        (r#" [{"Data":"dA=="}]"#, Some("[{}]\n")),
        (r#"{"Data":"dA==""#, None),
    ] {
        assert_eq!(
            document(text.as_bytes(), &shows).ok().flatten().as_deref(),
            expect.map(str::as_bytes),
            "{text}"
        );
    }
}
