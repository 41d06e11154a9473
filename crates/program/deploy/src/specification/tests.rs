use serde_json::{Value, json};

use super::*;
use crate::project::Project;
use crate::stack::{Section, StoredFile};

/// Takes the recorded stack file as it is, without a translation.
fn recorded_stack() -> Stack {
    let text = include_str!("recorded/stack.yaml").replace("$$", "$");
    let project = Project::read(&serde_norway::from_str(&text).expect("YAML")).expect("a project");
    let services = project.services.into_iter().map(|(key, definition)| Service {
        name: format!("shop_{key}"),
        key,
        definition,
        ..Service::default()
    });
    let mut files = Vec::new();
    for (section, declared) in
        [(Section::Secrets, project.secrets), (Section::Configs, project.configs)]
    {
        for (key, definition) in declared {
            let content = definition.file.as_ref().map(|file| file.display().to_string().into());
            files.push(StoredFile { section, key, definition, content });
        }
    }
    Stack {
        name: "shop".to_owned(),
        services: services.collect(),
        networks: project.networks,
        volumes: project.volumes,
        files,
        ..Stack::default()
    }
}

/// Leaves out what the API can't tell from a missing value. An empty part, such as `Privileges`, stays.
fn significant(value: &Value) -> Value {
    let is_zero = |key: &str, value: &Value| match key {
        "Init" | "Replicas" => false,
        "Options" | "Sysctls" if *value == json!({}) => true,
        _ => [json!(null), json!(false), json!(0), json!(""), json!([])].contains(value),
    };
    match value {
        Value::Object(entries) => entries
            .iter()
            .filter(|(key, value)| !is_zero(key, value))
            .map(|(key, value)| (key.clone(), significant(value)))
            .collect(),
        Value::Array(items) => items.iter().map(significant).collect(),
        other => other.clone(),
    }
}

#[test]
fn the_objects_are_those_that_docker_stack_deploy_sends() {
    let stack = recorded_stack();
    let sent: Named<Vec<Value>> =
        serde_json::from_str(include_str!("recorded/requests.json")).expect("JSON");
    for (kind, mut ours) in [
        ("services", stack.services.iter().map(|it| service(&stack, it)).collect()),
        ("networks", networks(&stack)),
        ("secrets", files(&stack, Section::Secrets)),
        ("configs", files(&stack, Section::Configs)),
    ] {
        ours.sort_by_key(|object| object["Name"].to_string());
        assert_eq!(ours.len(), sent[kind].len(), "{kind}");
        for (ours, theirs) in ours.iter().zip(&sent[kind]) {
            assert_eq!(significant(ours), significant(theirs));
        }
    }
}

#[test]
fn only_what_the_chosen_services_use_is_created() {
    let mut stack = recorded_stack();
    stack.services.retain(|it| it.key == "plain");
    let names = |objects: Vec<Value>| Value::from_iter(objects.iter().map(|it| it["Name"].clone()));
    assert_eq!(names(networks(&stack)), json!(["shop_default"]));
    assert_eq!(names(files(&stack, Section::Secrets)), json!([]));
    stack.services[0].site_secrets.insert("token".to_owned());
    assert_eq!(names(files(&stack, Section::Secrets)), json!(["shop_token"]));
}

#[test]
fn the_recorded_file_is_printed_as_it_was_read() {
    let recorded: Value =
        serde_norway::from_str(include_str!("recorded/stack.yaml")).expect("YAML");
    let printed: Value = serde_norway::from_str(&recorded_stack().printed(&[])).expect("YAML");
    assert_eq!(printed, recorded);
}
