//! Platforms: selects the entry of a multi-architecture index that suits this machine.
//!
//! Mirrors containerd's `platforms`: names are Go's, aliases are normalized, and arm variants run older ones.

use std::fmt;

use serde::{Deserialize, Serialize};
use swarm_base::error::{Error, Result};

/// The oldest variant of arm.
const OLDEST_ARM: u32 = 5;
/// The newest variant of any architecture.
const NEWEST_VARIANT: u32 = 9;
/// Go's operating systems, which may stand without an architecture.
const SYSTEMS: [&str; 7] =
    ["linux", "windows", "darwin", "freebsd", "netbsd", "openbsd", "solaris"];
/// Go's architectures, which may stand without an operating system.
const ARCHITECTURES: [&str; 14] = [
    "386", "amd64", "arm", "arm64", "loong64", "mips", "mipsle", "mips64", "mips64le", "ppc64",
    "ppc64le", "riscv64", "s390x", "wasm",
];

/// Operating system, architecture and CPU variant.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Platform {
    /// `linux`.
    pub os: String,
    /// Go's name: `amd64`, `arm64`, `arm`, …
    pub architecture: String,
    /// `v6`, `v7`, `v8`.
    pub variant: Option<String>,
}

impl Platform {
    /// This machine's platform.
    pub fn host() -> Self {
        let architecture = match std::env::consts::ARCH {
            "x86_64" => "amd64",
            "aarch64" => "arm64",
            "x86" => "386",
            "powerpc64" => "ppc64le",
            "loongarch64" => "loong64",
            other => other,
        };
        Self { os: "linux".to_owned(), architecture: architecture.to_owned(), variant: None }
            .normalized()
    }

    /// Parses `os[/arch[/variant]]` or a bare architecture; missing parts default to this machine's.
    pub fn parse(text: &str) -> Result<Self> {
        let parts: Vec<&str> = text.split('/').collect();
        let valid = |part: &&str| {
            !part.is_empty()
                && part.bytes().all(|b| b.is_ascii_alphanumeric() || b"._-".contains(&b))
        };
        if !valid(&parts[0]) {
            return Err(Error::invalid(format!(
                "\"{}\" is an invalid OS component of \"{text}\": invalid argument",
                parts[0]
            )));
        }
        if !parts.iter().all(valid) || parts.len() > 3 {
            return Err(Error::invalid(format!(
                "\"{text}\" is an invalid OS/architecture specifier: invalid argument"
            )));
        }

        let of = |os: &str, architecture: &str, variant: Option<&str>| {
            let os = os.to_owned();
            let architecture = architecture.to_owned();
            Self { os, architecture, variant: variant.map(str::to_owned) }.normalized()
        };
        let platform = match parts.as_slice() {
            [os] if SYSTEMS.contains(&os.to_lowercase().as_str()) => {
                return Ok(Self { os: os.to_lowercase(), ..Self::host() });
            }
            [architecture] => of("linux", architecture, None),
            [os, architecture] => of(os, architecture, None),
            [os, architecture, rest @ ..] => of(os, architecture, rest.first().copied()),
            [] => return Err(Error::invalid("empty platform")),
        };
        if parts.len() == 1 && !ARCHITECTURES.contains(&platform.architecture.as_str()) {
            return Err(Error::invalid(format!(
                "\"{text}\": unknown operating system or architecture: invalid argument"
            )));
        }
        Ok(platform)
    }

    /// Replaces aliases (`x86_64`, `aarch64`) and omits default variants.
    pub fn normalized(self) -> Self {
        let os = if self.os.is_empty() { "linux".to_owned() } else { self.os.to_lowercase() };
        let architecture = self.architecture.to_lowercase();
        let variant = self.variant.map(|variant| variant.to_lowercase());
        let (architecture, variant) = match (architecture.as_str(), variant.as_deref()) {
            ("x86_64" | "x86-64" | "amd64", None | Some("v1")) => ("amd64", None),
            ("x86_64" | "x86-64", _) => ("amd64", variant),
            ("aarch64" | "arm64", None | Some("8" | "v8" | "v8.0")) => ("arm64", None),
            ("aarch64", _) => ("arm64", variant),
            ("i386" | "386", _) => ("386", None),
            ("armhf", _) | ("arm", None) => ("arm", Some("v7".to_owned())),
            ("armel", _) => ("arm", Some("v6".to_owned())),
            ("arm", Some(number)) if !number.starts_with('v') => {
                ("arm", Some(format!("v{number}")))
            }
            (other, _) => (other, variant),
        };
        Self { os, architecture: architecture.to_owned(), variant }
    }

    /// Whether something built for `other` runs where `self` is wanted, and how well: higher is better, never 0.
    pub fn accepts(&self, other: &Platform) -> Option<u32> {
        let other = other.clone().normalized();
        let place =
            self.clone().normalized().runnable().into_iter().position(|own| own == other)?;
        u32::try_from(place).ok().map(|place| u32::MAX - place)
    }

    /// Whether an image whose config names platform `image` runs where `self` is wanted. Many configs omit the variant.
    pub fn accepts_config(&self, image: &Platform) -> bool {
        let own = self.clone().normalized();
        let other = image.clone().normalized();
        let is_alike = own.os == other.os && own.architecture == other.architecture;
        self.accepts(image).is_some() || (image.variant.is_none() && is_alike)
    }

    /// The platforms whose programs run here, best first: the variant itself, older ones, then 32-bit ones.
    fn runnable(self) -> Vec<Self> {
        let of = |architecture: &str, variant: Option<u32>| Self {
            os: self.os.clone(),
            architecture: architecture.to_owned(),
            variant: variant.map(|number| format!("v{number}")),
        };
        let number = |default: u32| {
            let given = self.variant.as_deref().and_then(|variant| variant.strip_prefix('v'));
            given.and_then(|number| number.parse().ok()).unwrap_or(default).min(NEWEST_VARIANT)
        };
        let arm = |newest| -> Vec<Self> {
            (OLDEST_ARM..=newest).rev().map(|number| of("arm", Some(number))).collect()
        };

        let mut all = vec![self.clone()];
        match self.architecture.as_str() {
            "amd64" => {
                all.extend((2..number(1)).rev().map(|number| of("amd64", Some(number))));
                all.extend([of("amd64", None), of("386", None)]);
            }
            "arm64" => {
                all.push(of("arm64", None));
                all.extend(arm(8));
            }
            "arm" => all.extend(arm(number(OLDEST_ARM))),
            _ => {}
        }
        all
    }
}

impl fmt::Display for Platform {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.os.is_empty() {
            return f.write_str("unknown");
        }
        f.write_str(&self.os)?;
        let rest = [Some(&self.architecture), self.variant.as_ref()];
        let mut rest = rest.into_iter().flatten().filter(|part| !part.is_empty());
        rest.try_for_each(|part| write!(f, "/{part}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(text: &str) -> Platform {
        Platform::parse(text).expect("valid")
    }

    #[test]
    fn machines_run_older_variants_and_32_bits() {
        for (wanted, offered) in [
            ("linux/amd64", ["linux/x86_64", "linux/386"].as_slice()),
            ("linux/amd64/v3", &["linux/amd64/v3", "linux/amd64/v2", "linux/amd64", "linux/386"]),
            ("linux/arm64", &["linux/arm64/v8", "linux/arm/v8", "linux/arm/v7", "linux/arm/v5"]),
            ("linux/arm/v7", &["linux/arm", "linux/arm/v6"]),
        ] {
            let fits: Vec<_> = offered.iter().map(|o| parse(wanted).accepts(&parse(o))).collect();
            assert!(fits.iter().all(Option::is_some), "{wanted} {fits:?}");
            assert!(fits.is_sorted_by(|a, b| a > b), "{wanted} {fits:?}");
        }
        for (wanted, offered) in [
            ("linux/amd64", "linux/arm64"),
            ("linux/386", "linux/amd64"),
            ("linux/arm/v6", "linux/arm/v7"),
            ("linux/amd64", "linux/amd64/v3"),
            ("linux/amd64", "windows/amd64"),
            ("linux/amd64", "unknown/unknown"),
        ] {
            assert_eq!(parse(wanted).accepts(&parse(offered)), None, "{wanted} {offered}");
        }
        let without_variant =
            Platform { os: "linux".into(), architecture: "arm".into(), variant: None };
        assert!(parse("linux/arm/v6").accepts_config(&without_variant));
        assert!(!parse("linux/arm64/v8").accepts_config(&parse("linux/amd64")));
    }

    #[test]
    fn invalid_platforms_are_refused() {
        for text in ["", "nonsense", "linux/", "linux/amd64/v1/x", "linux/a b"] {
            let message = Platform::parse(text).expect_err(text).to_string();
            assert!(message.starts_with(&format!("\"{text}\"")), "{message}");
        }
    }
}
