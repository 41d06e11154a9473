//! Images of real software, laid out like the official ones. Their recipes are in the crate's directory `images`.
//!
//! The first test that needs an image builds it, which downloads packages. The archive stays in the build directory
//! until a recipe changes.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};
use sha2::{Digest, Sha256};

use crate::swarm::build_directory;
use crate::{Engine, Output, image, require_command};

const RECIPES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/images");

/// An image of real software.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Software {
    /// nginx as the user `nginx` (101) on port 80, which answers `/` with `nginx on HOSTNAME`. Its logs are links to
    /// `/dev/stdout` and `/dev/stderr`, and its stop signal is SIGQUIT.
    Nginx,
    /// PostgreSQL, with `psql` and `pg_isready`. Its entry script reads `POSTGRES_PASSWORD` or `POSTGRES_PASSWORD_FILE`
    /// and changes from root to the user `postgres` (999). Its data is in a volume, and its stop signal is SIGINT.
    Postgres,
    /// Debian with its packages of Patroni, etcd and PostgreSQL, and the user `postgres` (999).
    Patroni,
    /// `bash`, `curl` and `getent` with the resolver of glibc, as the user `app` (1000).
    GlibcClient,
    /// A static Go program alone in its image, as the user 65532. Its arguments are `lookup NAME` or `get URL`.
    GoClient,
    /// A static Go program that answers requests and websockets on port 8080 with the variable `TEXT`.
    GoServer,
    /// `keepalived`, as root, without a configuration.
    Keepalived,
}

impl Software {
    /// Whether the images can be built here.
    #[must_use]
    pub fn require_tools() -> bool {
        ["apt-get", "dpkg-deb", "go"].into_iter().all(require_command)
    }

    /// The image's name. It names a registry on loopback, so no engine asks a public one for it.
    pub fn image(self) -> &'static str {
        match self {
            Self::Nginx => "127.0.0.1:5000/nginx:latest",
            Self::Postgres => "127.0.0.1:5000/postgres:latest",
            Self::Patroni => "127.0.0.1:5000/patroni:latest",
            Self::GlibcClient => "127.0.0.1:5000/glibc-client:latest",
            Self::GoClient => "127.0.0.1:5000/go-client:latest",
            Self::GoServer => "127.0.0.1:5000/go-server:latest",
            Self::Keepalived => "127.0.0.1:5000/keepalived:latest",
        }
    }

    /// Returns the path of the image's archive for `docker load`.
    pub fn archive(self) -> PathBuf {
        self.find_or_build().unwrap_or_else(|error| panic!("build {}: {error:#}", self.image()))
    }

    /// Loads the image into an engine.
    pub fn load_into(self, engine: &impl Engine) {
        engine.docker(&["load", "--input", &self.archive().to_string_lossy()]).ok();
    }

    fn recipe(self) -> &'static str {
        match self {
            Self::Nginx => "nginx",
            Self::Postgres => "postgres",
            Self::Patroni => "patroni",
            Self::GlibcClient => "glibc-client",
            Self::GoClient => "go-client",
            Self::GoServer => "go-server",
            Self::Keepalived => "keepalived",
        }
    }

    fn find_or_build(self) -> Result<PathBuf> {
        let cache = build_directory().join("test-images").join(self.recipe());
        fs::create_dir_all(&cache)?;
        // Tests in other threads and processes wait here for the one that builds.
        let lock = File::open(&cache)?;
        lock.lock()?;
        let mut recipes = Sha256::new();
        hash_tree(Path::new(RECIPES), &mut recipes)?;
        let path = cache.join(format!("{}.tar", hex::encode(&recipes.finalize()[..8])));
        if !path.exists() {
            for outdated in fs::read_dir(&cache)? {
                fs::remove_file(outdated?.path())?;
            }
            let incomplete = cache.join("incomplete");
            self.build(&incomplete)?;
            fs::rename(incomplete, &path)?;
        }
        Ok(path)
    }

    fn build(self, archive: &Path) -> Result<()> {
        let recipes = Path::new(RECIPES);
        let output = tempfile::tempdir()?;
        let built =
            Output::of(Command::new(recipes.join("build")).arg(self.recipe()).arg(output.path()));
        ensure!(built.success(), "{built}");
        let config = fs::read(recipes.join(self.recipe()).join("config.json"))?;
        let config = serde_json::from_slice(&config).context("read config.json")?;
        let layers = sorted_entries(output.path())?.into_iter().map(|layer| Ok(fs::read(layer)?));
        image::archive(File::create(archive)?, self.image(), &config, layers)?;
        Ok(())
    }
}

/// Hashes the names and contents of everything below a directory.
fn hash_tree(directory: &Path, hash: &mut Sha256) -> Result<()> {
    for path in sorted_entries(directory)? {
        hash.update(path.as_os_str().as_encoded_bytes());
        if path.is_dir() {
            hash_tree(&path, hash)?;
        } else {
            hash.update(fs::read(&path)?);
        }
    }
    Ok(())
}

fn sorted_entries(directory: &Path) -> Result<Vec<PathBuf>> {
    let mut paths = Vec::new();
    for entry in fs::read_dir(directory)? {
        paths.push(entry?.path());
    }
    paths.sort();
    Ok(paths)
}
