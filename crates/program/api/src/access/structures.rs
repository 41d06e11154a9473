//! The definitions in `wire`, for the tests that demand a rule for every field. A type can't list its own fields.

use std::collections::BTreeMap;
use std::fs;

/// The key and the type of each field, by the name of its structure.
pub(super) type Structures = BTreeMap<String, Vec<(String, String)>>;

pub(super) fn structures() -> Structures {
    let directory = concat!(env!("CARGO_MANIFEST_DIR"), "/src/wire");
    let files = fs::read_dir(directory).expect("the sources").flatten().map(|it| it.path());
    let mut structures = Structures::new();
    for path in files.chain([format!("{directory}.rs").into()]) {
        for definition in fs::read_to_string(path).expect("a source").split("struct ").skip(1) {
            let (name, rest) = definition.split_once(" {").expect("a name");
            let fields =
                rest.split('}').next().unwrap_or_default().split(',').filter_map(|field| {
                    Some((
                        field.split('"').nth(1)?.to_owned(),
                        field.rsplit_once(": ")?.1.to_owned(),
                    ))
                });
            structures.insert(name.to_owned(), fields.collect());
        }
    }
    structures
}
