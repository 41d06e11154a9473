//! Finds the plugins that the engine does not run itself: `NAME.sock`, `NAME.spec` (a URL) or `NAME.json` (a URL with
//! TLS settings), each also in a directory `NAME`.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::Read;
use std::os::unix::fs::{FileTypeExt, MetadataExt};
use std::path::{Path, PathBuf};

use serde::Deserialize;
use swarm_base::error::{Error, Result, io};

/// Where Docker looks for spec files.
const SPEC_DIRECTORIES: [&str; 2] = ["/etc/docker/plugins", "/usr/lib/docker/plugins"];
/// A spec file holds a URL and three paths.
const SPEC_BYTES_MAX: u64 = 64 * 1024;

/// Where a plugin listens.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Address {
    Unix(PathBuf),
    Tcp { authority: String, tls: Option<Tls> },
}

/// The TLS settings of a spec file. Without an authority, the plugin's certificate is not verified.
#[derive(Debug, Clone, Default, PartialEq, Eq, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(crate) struct Tls {
    #[serde(rename = "CAFile")]
    pub(super) ca_file: String,
    pub(super) cert_file: String,
    pub(super) key_file: String,
    pub(super) insecure_skip_verify: bool,
}

/// A plugin's file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Found {
    pub(super) address: Address,
    /// The file's inode and time, which change when another plugin takes the name.
    pub(super) identity: (u64, i64, i64),
}

/// Why a spec file is invalid.
#[derive(Debug, thiserror::Error)]
pub(crate) enum SpecError {
    #[error(transparent)]
    Json(#[from] swarm_http::json::Error),
    #[error("https needs a TLSConfig")]
    NoTlsConfig,
    #[error("Unknown protocol")]
    UnknownProtocol,
}

/// The names of the files that may be plugins.
pub(super) fn names(plugin_dir: &Path) -> BTreeSet<String> {
    let entries = directories(plugin_dir).flat_map(fs::read_dir).flatten().flatten();
    let name = |entry: fs::DirEntry| {
        let file = entry.file_name().into_string().ok()?;
        let stem = [".sock", ".spec", ".json"].iter().find_map(|end| file.strip_suffix(end));
        Some(stem.unwrap_or(&file).to_owned())
    };
    entries.filter_map(name).collect()
}

/// The plugin with this name. A socket comes before a spec file.
pub(super) fn find(plugin_dir: &Path, name: &str) -> Result<Option<Found>> {
    if name.is_empty() || name.starts_with('.') || name.contains('/') {
        return Ok(None);
    }
    let places = |directory: &Path, ending: &str| {
        let file = format!("{name}.{ending}");
        [directory.join(&file), directory.join(name).join(file)]
    };
    let specs =
        directories(plugin_dir).flat_map(|f| [places(f, "spec"), places(f, "json")]).flatten();
    for path in places(plugin_dir, "sock").into_iter().chain(specs) {
        let Ok(status) = fs::metadata(&path) else { continue };
        let ending = path.extension().unwrap_or_default();
        let address = if ending == "sock" && status.file_type().is_socket() {
            Address::Unix(path)
        } else if ending != "sock" && status.is_file() {
            let mut text = Vec::new();
            let read =
                File::open(&path).and_then(|f| f.take(SPEC_BYTES_MAX).read_to_end(&mut text));
            read.map_err(io(path.display()))?;
            let parsed = parse_spec(&text, ending == "json");
            parsed.map_err(|why| Error::system(format!("{}: {why}", path.display())))?
        } else {
            continue;
        };
        let identity = (status.ino(), status.mtime(), status.mtime_nsec());
        return Ok(Some(Found { address, identity }));
    }
    Ok(None)
}

/// Parses a spec file.
pub(crate) fn parse_spec(text: &[u8], is_json: bool) -> std::result::Result<Address, SpecError> {
    #[derive(Default, Deserialize)]
    #[serde(default)]
    struct Spec {
        #[serde(rename = "Addr")]
        url: String,
        #[serde(rename = "TLSConfig")]
        tls: Option<Tls>,
    }
    let Spec { url, tls } = if is_json {
        swarm_http::json::from_bytes(text)?
    } else {
        Spec { url: String::from_utf8_lossy(text).trim().to_owned(), tls: None }
    };
    let tcp = |rest: &str, tls| {
        let authority = rest.split('/').next().unwrap_or_default().to_owned();
        Address::Tcp { authority, tls }
    };
    match url.split_once("://") {
        Some(("unix", path)) if path.starts_with('/') => Ok(Address::Unix(path.into())),
        Some(("tcp" | "http", rest)) => Ok(tcp(rest, None)),
        Some(("https", rest)) => Ok(tcp(rest, Some(tls.ok_or(SpecError::NoTlsConfig)?))),
        _ => Err(SpecError::UnknownProtocol),
    }
}

fn directories(plugin_dir: &Path) -> impl Iterator<Item = &Path> {
    [plugin_dir].into_iter().chain(SPEC_DIRECTORIES.into_iter().map(Path::new))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn finds_sockets_and_spec_files_only_in_its_directories() {
        let root = tempfile::tempdir().unwrap();
        let directory = root.path().join("plugins");
        fs::create_dir_all(directory.join("a")).unwrap();
        let _socket = std::os::unix::net::UnixListener::bind(directory.join("a/a.sock")).unwrap();
        for (file, text) in [
            ("b.spec", "tcp://127.0.0.1:1/\n"),
            ("c.json", r#"{"Name":"x","Addr":"unix:///c.sock"}"#),
            ("d.spec", "c.sock"),
            ("e.sock", "not a socket"),
            ("../f.spec", "tcp://127.0.0.1:1"),
        ] {
            fs::write(directory.join(file), text).unwrap();
        }
        let address = |name| find(&directory, name).map(|found| Some(found?.address));
        assert_eq!(address("a").unwrap(), Some(Address::Unix(directory.join("a/a.sock"))));
        let tcp = Address::Tcp { authority: "127.0.0.1:1".to_owned(), tls: None };
        assert_eq!(address("b").unwrap(), Some(tcp));
        assert_eq!(address("c").unwrap(), Some(Address::Unix("/c.sock".into())));
        assert!(address("d").unwrap_err().to_string().ends_with("d.spec: Unknown protocol"));
        assert_eq!(address("e").unwrap(), None);
        assert_eq!(address("../f").unwrap(), None);
        assert!(["a", "b", "c"].iter().all(|name| names(&directory).contains(*name)));
    }
}
