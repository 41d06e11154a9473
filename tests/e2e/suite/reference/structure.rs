//! The source code against the order that docs/ARCHITECTURE.md gives it.

use std::collections::HashMap;

use super::documents::{find, read};

/// A crate may import from its own group, and from the groups after it. Only tests may use the group `testing`.
const GROUPS: [&str; 8] =
    ["testing", "program", "standalone", "control-plane", "builds", "engine", "network", "shared"];

#[test]
fn groups_of_crates_import_only_downwards() {
    assert!(read("docs/ARCHITECTURE.md").contains(&GROUPS[1..].join(" → ")));
    let paths = find(r#"path = "crates/([\w/-]+)""#, &read("Cargo.toml"));
    let groups: HashMap<&str, &str> = paths
        .iter()
        .filter_map(|path| path.split_once('/'))
        .map(|(group, name)| (name, group))
        .collect();
    let rank = |group: &str| GROUPS.iter().position(|it| *it == group).expect("a known group");

    let mut upward = Vec::new();
    for (name, group) in &groups {
        let manifest = read(format!("crates/{group}/{name}/Cargo.toml"));
        let without_tests = manifest.split("[dev-dependencies]").next().unwrap_or_default();
        for imported in find(r"(?m)^swarm-([\w-]+) =", without_tests) {
            let other = groups[imported.as_str()];
            if rank(other) < rank(group) {
                upward.push(format!("{group}/{name} imports {other}/{imported}"));
            }
        }
    }
    assert!(groups.len() > 40, "the manifest lists the crates");
    assert_eq!(upward, [""; 0]);
}
