//! A table of Dockerfiles with the image that each must give. Stock Docker must give the same images.
//!
//! The table is in `data/dockerfiles`, whose README describes its format. `DOCKERFILES=word` selects the rows
//! that have this word in their title.

mod image;
mod row;

use std::fs;
use std::path::PathBuf;
use std::process::Command;

use swarm_e2e::{PATIENCE, can_run, load_image};
use swarm_testkit::{
    BUILDKIT_CLIENT, Daemon, Engine, Lab, Output, StockEngine, require_buildkit_client,
    require_command, wait_until,
};

use self::image::Image;
use self::row::Row;

const DATA: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/data/dockerfiles");
const TABLES: [&str; 6] = ["copy", "add", "run", "config", "stages", "cache"];
const REPOSITORY: &str = "git://127.0.0.1/repository.git";

#[test]
fn dockerfiles_give_their_images() {
    if has_tools() {
        check(&Daemon::start(Lab::new().host("ours"), &[]), |_| true);
    }
}

#[test]
#[ignore = "long: a wide comparison with stock Docker"]
fn stock_docker_gives_the_same_images() {
    if has_tools() && require_command("dockerd") {
        check(&StockEngine::start(Lab::new().host("stock"), &[]), |row| !row.is_ours_only);
    }
}

fn has_tools() -> bool {
    require_buildkit_client() && can_run() && ["git", "xz"].into_iter().all(require_command)
}

/// Builds the rows in order, and reports all that fail.
fn check(engine: &impl Engine, applies: fn(&Row) -> bool) {
    let mut bench = Bench::new(engine);
    let word = std::env::var("DOCKERFILES").unwrap_or_default();
    let mut failures = String::new();
    for table in TABLES {
        let text = fs::read_to_string(format!("{DATA}/{table}.txt")).expect("read a table");
        for row in row::parse(&text).iter().filter(|row| applies(row) && row.title.contains(&word))
        {
            if let Err(got) = bench.check(row) {
                let Row { title, expected, .. } = row;
                failures += &format!("\n=== {table}: {title}\n{expected}--- but got\n{got}\n");
            }
        }
    }
    assert!(failures.is_empty(), "{failures}");
}

/// An engine with the base image, the context, and the servers that the rows use.
struct Bench<'a, E> {
    engine: &'a E,
    directory: PathBuf,
    base: Image,
    /// The image of the previous row.
    previous: Image,
}

impl<'a, E: Engine> Bench<'a, E> {
    fn new(engine: &'a E) -> Self {
        load_image(engine);
        let host = engine.host();
        let directory = engine.host().directory().join("table");
        Output::of(host.command("sh").arg("-eu").arg(format!("{DATA}/prepare.sh")).arg(&directory))
            .ok();
        wait_until(PATIENCE, "the Git server", || {
            Output::of(host.command("git").args(["ls-remote", REPOSITORY])).success().then_some(())
        });
        let base = Image::read(&host.directory().join("image.tar"));
        Self { engine, directory, base, previous: Image::default() }
    }

    /// Returns what the build gave, if that is not what the row expects.
    fn check(&mut self, row: &Row) -> Result<(), String> {
        let built = self.build(row);
        match row.expected.strip_prefix("! ") {
            Some(error) if !built.success() && built.stderr.contains(error.trim()) => return Ok(()),
            None if built.success() => {}
            _ => return Err(built.to_string()),
        }
        let archive = self.directory.join("saved.tar");
        self.engine.docker(&["save", "--output", &archive.to_string_lossy(), "row"]).ok();
        let image = Image::read(&archive);
        let got = image.differences(if row.continues { &self.previous } else { &self.base });
        self.previous = image;
        if got == row.expected { Ok(()) } else { Err(got) }
    }

    fn build(&self, row: &Row) -> Output {
        let context = self.directory.join("context");
        let fresh = if row.continues { "" } else { "rm -rf context recipe/*; cp -a files context" };
        let script = format!("umask 022\n{fresh}\ncd context\n{}", row.script);
        Output::of(Command::new("sh").args(["-ec", &script]).current_dir(&self.directory)).ok();
        let dockerfile = self.directory.join("recipe/Dockerfile");
        if !row.dockerfile.is_empty() {
            fs::write(&dockerfile, &row.dockerfile).expect("write the Dockerfile");
        }
        let template = self.engine.docker_command(&[]);
        let mut docker = Command::new(BUILDKIT_CLIENT);
        docker
            .env_clear()
            .envs(template.get_envs().filter_map(|(name, value)| Some((name, value?))));
        docker.env("PATH", std::env::var_os("PATH").unwrap_or_default());
        docker.env("DOCKER_BUILDKIT", "1").current_dir(&context);
        docker.args(["build", "--progress=plain", "--network=none", "--tag=row", "--file"]);
        Output::of(docker.arg(dockerfile).args(&row.flags).arg("."))
    }
}
