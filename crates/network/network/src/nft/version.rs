//! Recognises an `nft` that is too old for our rules.

use crate::Error;

/// The version of Ubuntu 22.04. Debian 11's 0.9.8 can't translate an address and a port with one map.
const OLDEST: [u32; 3] = [1, 0, 2];

/// Replaces a refusal with its cause, if that is the version.
pub(super) fn explain(error: Error) -> Error {
    if !matches!(error, Error::NftRefused(_)) {
        return error;
    }
    let banner = super::run(&["--version"], "").unwrap_or_default();
    outdated(&banner).map_or(error, |version| Error::NftOutdated(version.to_owned()))
}

/// The version in the output of `nft --version`, if it is too old.
fn outdated(banner: &str) -> Option<&str> {
    let version = banner.split_whitespace().nth(1)?.strip_prefix('v')?;
    let numbers: Vec<u32> =
        version.split('.').map(|part| part.parse().ok()).collect::<Option<_>>()?;
    (numbers[..] < OLDEST[..]).then_some(version)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn compares_versions_by_their_numbers() {
        for (banner, expect) in [
            ("nftables v0.9.8 (E.D.S.)", Some("0.9.8")),
            ("nftables v1.0.1", Some("1.0.1")),
            ("nftables v1.0.2 (Lester Gooch)", None),
            ("nftables v1.0.10", None),
            ("nftables v1.0.6.1", None),
            ("", None),
        ] {
            assert_eq!(outdated(banner), expect, "{banner}");
        }
    }
}
