//! Runs fuzz targets on their stored seeds as an ordinary test. Every crate's `fuzzing` module includes this file.

use std::panic::catch_unwind;
use std::{fs, path::Path};

use super::TARGETS;

#[test]
fn targets_pass_on_their_seeds() {
    let seeds = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../../tests/fuzz/seeds");
    for (name, target) in TARGETS {
        let files = fs::read_dir(seeds.join(name)).expect("every target has a directory of seeds");
        let mut run = 0;
        for file in files {
            let path = file.expect("a readable directory").path();
            let seed = fs::read(&path).expect("a readable seed");
            assert!(catch_unwind(|| target(&seed)).is_ok(), "{name} fails on {}", path.display());
            run += 1;
        }
        assert!(run > 0, "{name} has no seeds");
    }
}
