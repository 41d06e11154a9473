//! Parses texts that Go's decoder accepts, and expects the same results.

use std::collections::{BTreeMap, HashMap};

use serde::Deserialize;
use serde_json::{Value, json};

use super::*;

#[derive(Debug, Default, PartialEq, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct Container {
    image: String,
    cmd: Vec<String>,
    env: Option<Vec<String>>,
    labels: BTreeMap<String, String>,
    volumes: HashMap<String, HashMap<(), ()>>,
    host_config: Host,
    mode: Option<Mode>,
    anything: Value,
}

#[derive(Debug, Default, PartialEq, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct Host {
    memory: i64,
    privileged: bool,
    binds: Vec<String>,
    mounts: Vec<Mount>,
}

#[derive(Debug, Default, PartialEq, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct Mount {
    target: String,
}

#[derive(Debug, PartialEq, Deserialize)]
#[serde(rename_all = "lowercase")]
enum Mode {
    Host,
}

fn read(text: &str) -> Result<Container, String> {
    from_bytes(text.as_bytes()).map_err(|error| error.to_string())
}

#[test]
fn keys_have_any_case_and_null_is_absent() {
    let image = || Container { image: "x".to_owned(), ..Container::default() };
    let host = |host_config| Container { host_config, ..Container::default() };
    let strings = |list: &[&str]| list.iter().map(|text| (*text).to_owned()).collect::<Vec<_>>();
    for (text, expect) in [
        (r#"{"image":"x"}"#, image()),
        (r#"{"IMAGE":"x","HostConfig":null,"Env":null,"Labels":null,"Mode":null}"#, image()),
        (r#" {"Image" : "x" , "NotAField" : [ {"a":1} ] } "#, image()),
        (r#"{"Im\u0061ge":"\u0078"}"#, image()),
        // The last one wins, in any letter case; `null` changes nothing.
        (r#"{"Image":"y","image":"x","Image":null}"#, image()),
        (r#"{"hostconfig":{"MEMORY":5}}"#, host(Host { memory: 5, ..Host::default() })),
        (
            r#"{"HostConfig":{"Mounts":[{"target":"/a"},null]}}"#,
            host(Host {
                mounts: vec![Mount { target: "/a".to_owned() }, Mount::default()],
                ..Host::default()
            }),
        ),
        // Keys of a map are data, so their letter case matters.
        (
            r#"{"Labels":{"a":"1","A":"2","a":"3","b":null}}"#,
            Container {
                labels: [("a", "3"), ("A", "2"), ("b", "")]
                    .map(|(key, value)| (key.to_owned(), value.to_owned()))
                    .into(),
                ..Container::default()
            },
        ),
        (r#"{"Cmd":"sh"}"#, Container { cmd: strings(&["sh"]), ..Container::default() }),
        (r#"{"Cmd":["sh",null]}"#, Container { cmd: strings(&["sh", ""]), ..Container::default() }),
        (r#"{"Env":[]}"#, Container { env: Some(Vec::new()), ..Container::default() }),
        (
            r#"{"Volumes":{"/a":{},"/b":{"x":1},"/c":null}}"#,
            Container {
                volumes: ["/a", "/b", "/c"].map(|path| (path.to_owned(), HashMap::new())).into(),
                ..Container::default()
            },
        ),
        (r#"{"mode":"host"}"#, Container { mode: Some(Mode::Host), ..Container::default() }),
        (
            r#"{"Anything":{"a":[1,null]}}"#,
            Container { anything: json!({"a": [1, null]}), ..Container::default() },
        ),
        ("null", Container::default()),
    ] {
        assert_eq!(read(text), Ok(expect), "{text}");
    }
}

#[test]
fn errors_name_the_field() {
    for (text, expect) in [
        ("", "got EOF while reading request body"),
        ("{", "EOF while parsing an object at line 1 column 1"),
        ("{} {}", "unexpected content after JSON"),
        ("{}x", "unexpected content after JSON"),
        ("[]", "invalid type: sequence, expected an object"),
        (r#"{"Image":5}"#, "invalid type: integer `5`, expected a string (at Image)"),
        (r#"{"image":["x"]}"#, "invalid type: sequence, expected a string (at Image)"),
        (r#"{"HostConfig":[]}"#, "invalid type: sequence, expected an object (at HostConfig)"),
        (r#"{"Labels":"x"}"#, "invalid type: string, expected a map (at Labels)"),
        (r#"{"Labels":{"a":1}}"#, "invalid type: integer `1`, expected a string (at Labels.a)"),
        (r#"{"Env":"A=1"}"#, "invalid type: string, expected a sequence (at Env)"),
        (
            r#"{"HostConfig":{"Mounts":[{},{"Target":true}]}}"#,
            "invalid type: boolean `true`, expected a string (at HostConfig.Mounts[1].Target)",
        ),
        (
            r#"{"HostConfig":{"Memory":1.5}}"#,
            "invalid type: floating point `1.5`, expected i64 (at HostConfig.Memory)",
        ),
        (r#"{"Mode":"x"}"#, "unknown variant `x`, expected `host` (at Mode)"),
        (r#"{"Other":nul}"#, "expected ident at line 1 column 13"),
    ] {
        let message = read(text).expect_err(text);
        assert_eq!(message, expect, "{text}");
    }
}

#[test]
fn objects_keep_the_text_of_their_fields() {
    let text =
        r#"{"z":{"b":1,"a":1.0e5},"HostConfig":{"Memory":5,"X":[ 1 ]},"image":"x","Env":null}"#;
    let mut object = Object::from_text(text).expect("an object");
    assert_eq!(object.to_string(), text);
    assert_eq!(object.get::<String>("Image"), Ok(Some("x".to_owned())));
    assert_eq!(object.get::<Vec<String>>("Env"), Ok(None));
    let message = object.get::<i64>("Image").expect_err("a string").to_string();
    assert_eq!(message, "invalid type: string \"x\", expected i64 (at Image)");
    let read: Container = object.read().expect("a container");
    assert_eq!((read.image.as_str(), read.host_config.memory), ("x", 5));
    let mut host = object.object("HostConfig").expect("an object");
    host.set("memory", &6).expect("written");
    object.set("HostConfig", &host).expect("written");
    object.remove("ENV");
    object.set("Labels", &json!({"a": "b"})).expect("written");
    let expect = r#"{"z":{"b":1,"a":1.0e5},"HostConfig":{"memory":6,"X":[ 1 ]},"image":"x","Labels":{"a":"b"}}"#;
    assert_eq!(object.to_string(), expect);
    assert!(Object::from_text("null").is_ok_and(|none| none.to_string() == "{}"));
    for text in ["[]", "5", "", "{"] {
        assert!(Object::from_text(text).is_err(), "{text}");
    }
}
