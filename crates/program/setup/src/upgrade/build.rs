//! Tells executables apart, and decides whether the one in a package can replace a running daemon.

use std::fmt;

use swarm_base::log::shown;

use crate::package::Kind;

const VERSION_CHARS_MAX: usize = 40;
/// As many digits of a checksum as people compare.
const SHOWN_DIGITS: usize = 8;
/// The other files of a package, and the package manager's own records.
const SPARE_BYTES: u64 = 32 << 20;

/// Such as `0.3.0` or `1.0.0-rc.1`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Version(String);

impl Version {
    pub(super) fn new(text: &str) -> Self {
        Self(shown(text, VERSION_CHARS_MAX))
    }

    pub(super) fn precedes(&self, other: &Self) -> bool {
        self.rank() < other.rank()
    }

    /// The precedence of Semantic Versioning: a release follows its candidates, and a word follows a number.
    fn rank(&self) -> impl Ord + '_ {
        fn parts(text: &str) -> Vec<Result<u64, &str>> {
            text.split('.').map(|part| part.parse().map_err(|_| part)).collect()
        }
        let version = self.0.split('+').next().unwrap_or_default();
        let (release, candidate) = version.split_once('-').unwrap_or((version, ""));
        (parts(release), candidate.is_empty(), parts(candidate))
    }
}

impl fmt::Display for Version {
    fn fmt(&self, output: &mut fmt::Formatter<'_>) -> fmt::Result {
        output.write_str(&self.0)
    }
}

/// An executable. Builds between two releases have the same version, so only the checksum identifies one.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Build {
    pub(super) version: Version,
    pub(super) sha256: String,
}

impl Build {
    /// Its version, and the start of its checksum if `other` has the same version.
    pub(super) fn beside(&self, other: &Self) -> String {
        if self.version != other.version || self == other {
            return self.version.to_string();
        }
        let digits: String = self.sha256.chars().take(SHOWN_DIGITS).collect();
        format!("{} (build {digits})", self.version)
    }
}

/// The daemon of the unit `swarm`, as `running.sh` describes it.
#[derive(Debug)]
pub(super) struct Running {
    pub(super) build: Build,
    path: String,
}

/// The executable in a package, as `examine.sh` describes it.
#[derive(Debug)]
pub(super) struct Offer {
    pub(super) build: Build,
    bytes: u64,
    /// Where it will be installed.
    free_bytes: u64,
    /// A build without `dial-stdio` is older than this command, whatever its version says.
    has_dial: bool,
}

/// Why a package can't replace a node's daemon.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum Misfit {
    #[error("the package is older than \"swarm upgrade\", so it would be a downgrade")]
    Ancient,
    #[error("its unit runs {running}, but the package would install {installed}")]
    Elsewhere { running: String, installed: &'static str },
    #[error("the file system of {installed} needs {} MiB more room", .missing.div_ceil(1 << 20))]
    NoRoom { installed: &'static str, missing: u64 },
}

impl Running {
    pub(super) fn parse(text: &str) -> Option<Self> {
        let mut lines = text.lines();
        Some(Self { build: parse_build(&mut lines)?, path: lines.next()?.to_owned() })
    }
}

impl Offer {
    pub(super) fn parse(text: &str) -> Option<Self> {
        let mut lines = text.lines().map(str::trim);
        Some(Self {
            build: parse_build(&mut lines)?,
            has_dial: lines.next()? == "dials",
            bytes: lines.next()?.parse().ok()?,
            free_bytes: lines.next()?.parse::<u64>().ok()?.saturating_mul(1024),
        })
    }

    pub(super) fn check(&self, kind: Kind, running: &Running) -> Result<(), Misfit> {
        let installed = installed_path(kind);
        let missing = self.bytes.saturating_add(SPARE_BYTES).saturating_sub(self.free_bytes);
        match &running.path {
            _ if self.build == running.build => Ok(()),
            _ if !self.has_dial => Err(Misfit::Ancient),
            // The kernel adds a suffix to the path of a file that was replaced.
            path if path.split([' ', ';']).next() != Some(installed) => {
                Err(Misfit::Elsewhere { running: path.clone(), installed })
            }
            _ if missing > 0 => Err(Misfit::NoRoom { installed, missing }),
            _ => Ok(()),
        }
    }
}

fn parse_build<'a>(lines: &mut impl Iterator<Item = &'a str>) -> Option<Build> {
    let version = Version::new(lines.next()?.strip_prefix("swarm version ")?);
    Some(Build { version, sha256: lines.next()?.split(' ').next()?.to_owned() })
}

pub(super) fn installed_path(kind: Kind) -> &'static str {
    match kind {
        Kind::Deb | Kind::Rpm => "/usr/bin/swarm",
        Kind::Archive | Kind::Executable => "/usr/local/bin/swarm",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn running(path: &str) -> Running {
        Running::parse(&format!("swarm version 0.3.0\n0123456789  -\n{path}\n")).expect("valid")
    }

    fn offer(lines: &str) -> Offer {
        Offer::parse(&format!("swarm version 0.3.0\n{}", lines.replace(' ', "\n"))).expect("valid")
    }

    #[test]
    fn versions_have_the_order_of_their_releases() {
        let versions = ["0.3.0", "0.9.1", "0.10.0", "1.0.0-rc.2", "1.0.0-rc.10", "1.0.0"];
        for pair in versions.map(Version::new).windows(2) {
            assert!(pair[0].precedes(&pair[1]) && !pair[1].precedes(&pair[0]), "{pair:?}");
        }
        assert!(!Version::new("1.0.0").precedes(&Version::new("1.0.0+mine")));
    }

    #[test]
    fn a_package_must_replace_the_running_file_and_have_room() {
        for (path, kind, lines, expect) in [
            ("/usr/bin/swarm", Kind::Deb, "ff dials 1000 99999", ""),
            ("/usr/bin/swarm (deleted)", Kind::Rpm, "ff dials 1000 99999", ""),
            ("/usr/local/bin/swarm", Kind::Executable, "ff dials 1000 99999", ""),
            ("/opt/swarm", Kind::Deb, "0123456789 no 1000 0", ""),
            ("/opt/swarm", Kind::Deb, "ff dials 1000 99999", "its unit runs /opt/swarm"),
            ("/usr/bin/swarm", Kind::Archive, "ff dials 1000 99999", "install /usr/local/bin"),
            ("/usr/bin/swarm", Kind::Deb, "ff dials 1000 1024", "needs 32 MiB more"),
            ("/usr/bin/swarm", Kind::Deb, "ff no 1000 99999", "downgrade"),
        ] {
            let misfit = offer(lines).check(kind, &running(path)).err();
            let text = misfit.map_or_default(|it| it.to_string());
            assert!(
                text.contains(expect) && text.is_empty() == expect.is_empty(),
                "{path}: {text}"
            );
        }
    }

    #[test]
    fn a_checksum_is_shown_only_where_the_versions_are_equal() {
        let old = running("/").build;
        assert_eq!(old.beside(&offer("ff dials 1 1").build), "0.3.0 (build 01234567)");
        assert_eq!(old.beside(&Build { version: Version::new("0.4.0"), ..old.clone() }), "0.3.0");
    }
}
