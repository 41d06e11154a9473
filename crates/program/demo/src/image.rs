//! Builds an image of this executable and its libraries on this machine, in the format of `docker save`. So nothing is
//! downloaded.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::Context as _;
use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};
use tar::{Builder, EntryType, Header};

use super::elf;

/// The path of the executable in the image.
pub const EXECUTABLE: &str = "/swarm";
/// The directory of the libraries, where the loader searches for them.
const LIBRARIES: &str = "lib";
/// Before version 2.34, glibc loads these libraries when it first looks up a name.
const RESOLVER: [&str; 3] = ["libnss_dns.so.2", "libnss_files.so.2", "libresolv.so.2"];
const CREATED: &str = "2020-01-01T00:00:00Z";

/// Describes an image, apart from the executable and its libraries.
#[derive(Debug)]
pub struct Description<'a> {
    /// Names with their tags.
    pub names: &'a [&'a str],
    /// Environment variables, as `NAME=value`.
    pub environment: &'a [&'a str],
    /// The other keys of `config` in the image's configuration.
    pub config: Value,
    /// Additional files by path, without the leading slash.
    pub files: BTreeMap<String, Vec<u8>>,
}

/// Returns the archive for `docker load`.
///
/// # Errors
/// If this executable or its libraries can't be read.
pub fn archive(image: Description<'_>) -> anyhow::Result<Vec<u8>> {
    let mut files = files()?;
    files.extend(image.files);
    let layer = layer(&files)?;
    let digest = hex::encode(Sha256::digest(&layer));
    let mut config = image.config;
    let libraries = format!("LD_LIBRARY_PATH=/{LIBRARIES}");
    config["Env"] = image.environment.iter().copied().chain([libraries.as_str()]).collect();
    let config = serde_json::to_vec(&json!({
        "architecture": architecture(),
        "os": "linux",
        "created": CREATED,
        "config": config,
        "rootfs": { "type": "layers", "diff_ids": [format!("sha256:{digest}")] },
        "history": [{ "created": CREATED, "created_by": "swarm" }],
    }))?;
    let config_name = format!("{}.json", hex::encode(Sha256::digest(&config)));
    let layer_name = format!("{digest}/layer.tar");
    let manifest = serde_json::to_vec(
        &json!([{ "Config": config_name, "RepoTags": image.names, "Layers": [layer_name] }]),
    )?;
    let mut archive = Builder::new(Vec::new());
    file(&mut archive, &layer_name, 0o644, &layer)?;
    file(&mut archive, &config_name, 0o644, &config)?;
    file(&mut archive, "manifest.json", 0o644, &manifest)?;
    Ok(archive.into_inner()?)
}

/// The executable, its loader and its libraries by their path in the image.
fn files() -> anyhow::Result<BTreeMap<String, Vec<u8>>> {
    let own = std::env::current_exe().context("finding this executable")?;
    let bytes = fs::read(&own).with_context(|| format!("reading {}", own.display()))?;
    let mut files = BTreeMap::from([(in_image(EXECUTABLE), elf::loadable(&bytes))]);
    let Some(loader) = elf::interpreter(&bytes) else { return Ok(files) };
    let read = |path: &Path| fs::read(path).with_context(|| format!("reading {}", path.display()));
    files.insert(in_image(&loader), read(Path::new(&loader))?);
    let maps = fs::read_to_string("/proc/self/maps").context("reading this process' libraries")?;
    let mut libraries = mapped_files(&maps);
    libraries.retain(|path| *path != own);
    let resolvers =
        libraries.iter().flat_map(|path| RESOLVER.map(|name| path.with_file_name(name)));
    let resolvers: BTreeSet<_> = resolvers.filter_map(|path| fs::canonicalize(path).ok()).collect();
    for library in libraries.into_iter().chain(resolvers) {
        let content = elf::loadable(&read(&library)?);
        for name in names(&library) {
            files.insert(format!("{LIBRARIES}/{name}"), content.clone());
        }
    }
    Ok(files)
}

/// Returns a path without the leading slash, as in archives.
fn in_image(path: &str) -> String {
    path.trim_start_matches('/').to_owned()
}

/// The files with code in an address space (proc(5): the sixth field, after five without spaces).
fn mapped_files(maps: &str) -> Vec<PathBuf> {
    let mut paths: Vec<PathBuf> = maps
        .lines()
        .filter(|line| line.split(' ').nth(1).is_some_and(|access| access.contains('x')))
        .filter_map(|line| line.find('/').map(|at| PathBuf::from(&line[at..])))
        .collect();
    paths.dedup();
    paths
}

/// The names of a library: its own and those of symbolic links to it. The loader asks for `libc.so.6` if the file is
/// `libc-2.31.so`.
fn names(library: &Path) -> Vec<String> {
    let own = library.file_name().map(|name| name.to_string_lossy().into_owned());
    let neighbours = library.parent().and_then(|directory| fs::read_dir(directory).ok());
    let links = neighbours.into_iter().flatten().flatten().filter(|entry| {
        entry.file_type().is_ok_and(|kind| kind.is_symlink())
            && fs::canonicalize(entry.path()).is_ok_and(|target| target == library)
    });
    own.into_iter()
        .chain(links.map(|entry| entry.file_name().to_string_lossy().into_owned()))
        .collect()
}

fn layer(files: &BTreeMap<String, Vec<u8>>) -> anyhow::Result<Vec<u8>> {
    let mut layer = Builder::new(Vec::new());
    let mut directories: Vec<&Path> = ["etc", "dev", "proc", "sys", "tmp"].map(Path::new).to_vec();
    let parents = files.keys().flat_map(|path| Path::new(path).ancestors().skip(1));
    directories.extend(parents.filter(|path| !path.as_os_str().is_empty()));
    directories.sort_unstable();
    directories.dedup();
    for directory in directories {
        layer.append_data(
            &mut header(EntryType::Directory, 0o755, 0),
            directory,
            std::io::empty(),
        )?;
    }
    for (path, content) in files {
        file(&mut layer, path, 0o755, content)?;
    }
    Ok(layer.into_inner()?)
}

fn file(
    archive: &mut Builder<Vec<u8>>,
    path: &str,
    mode: u32,
    content: &[u8],
) -> anyhow::Result<()> {
    let size = u64::try_from(content.len())?;
    Ok(archive.append_data(&mut header(EntryType::Regular, mode, size), path, content)?)
}

fn header(kind: EntryType, mode: u32, size: u64) -> Header {
    let mut header = Header::new_gnu();
    header.set_entry_type(kind);
    header.set_mode(mode);
    header.set_size(size);
    header.set_uid(0);
    header.set_gid(0);
    header.set_mtime(0);
    header
}

/// The machine's architecture by its name in images.
fn architecture() -> &'static str {
    match std::env::consts::ARCH {
        "x86_64" => "amd64",
        "aarch64" => "arm64",
        other => other,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn finds_mapped_code() {
        let maps = "55d0-55d1 r-xp 00000000 08:01 12  /usr/bin/swarm\n\
                    55d2-55d3 rw-p 00000000 00:00 0   [heap]\n\
                    7f00-7f01 r--p 00000000 08:01 13  /usr/lib/locale\n\
                    7f02-7f03 r-xp 00000000 08:01 14  /usr/lib/a b.so\n\
                    7f04-7f05 r-xp 00000000 00:00 0   [vdso]\n";
        let expect = ["/usr/bin/swarm", "/usr/lib/a b.so"].map(PathBuf::from);
        assert_eq!(mapped_files(maps), expect);
    }

    #[test]
    fn layer_has_files_and_their_directories() {
        let files = BTreeMap::from([("usr/lib/x".to_owned(), b"x".to_vec())]);
        let layer = layer(&files).expect("a layer");
        let mut archive = tar::Archive::new(layer.as_slice());
        let paths: Vec<String> = archive
            .entries()
            .expect("entries")
            .map(|entry| entry.expect("an entry").path().expect("a path").display().to_string())
            .collect();
        let expect = ["dev", "etc", "proc", "sys", "tmp", "usr", "usr/lib", "usr/lib/x"];
        assert_eq!(paths, expect);
    }
}
