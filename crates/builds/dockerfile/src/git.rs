//! Tells Git URLs from paths and downloads, by Docker's rules.

use percent_encoding::percent_decode_str;

use crate::error::{Error, Result, refuse};
use crate::graph::Git;
use crate::path;

impl Git {
    /// Parses a valid Git URL. [`Git::read`] also tells why one is invalid.
    pub fn parse(text: &str) -> Option<Self> {
        Self::read(text).ok().flatten()
    }

    /// Parses `REMOTE[?QUERY][#REF[:DIRECTORY]]`. Returns none if the text is not meant as a Git URL.
    pub fn read(text: &str) -> Result<Option<Self>> {
        let (text, fragment) = text.split_once('#').unwrap_or((text, ""));
        let (remote, query) = text.split_once('?').unwrap_or((text, ""));
        let remote = match remote {
            _ if remote.starts_with("github.com/") => format!("https://{remote}"),
            _ if is_remote(remote) => remote.to_owned(),
            _ => return Ok(None),
        };
        let fragment = decode(fragment);
        let (reference, directory) = fragment.split_once(':').unwrap_or((&fragment, ""));
        let mut git = Self {
            remote,
            reference: reference.into(),
            directory: directory.into(),
            ..Self::default()
        };
        for pair in query.split('&').filter(|pair| !pair.is_empty()) {
            let (key, value) = pair.split_once('=').unwrap_or((pair, ""));
            git.set(key, &decode(value))?;
        }
        git.directory = path::absolute("/", &git.directory).split_off(1);
        git.check()?;
        Ok(Some(git))
    }

    /// Applies one pair of the query.
    pub(crate) fn set(&mut self, key: &str, value: &str) -> Result<()> {
        let boolean = || {
            let parsed = if value.is_empty() { Some(true) } else { swarm_base::boolean(value) };
            parsed.ok_or_else(|| Error::new(format!("invalid {key} value: {value:?}")))
        };
        let below = |prefix| format!("{prefix}{}", value.trim_prefix(prefix));
        match key {
            "keep-git-dir" => self.keeps_git_directory = boolean()?,
            "submodules" => self.skips_submodules = !boolean()?,
            // It only selects how the same files are fetched.
            "fetch-by-commit" => _ = boolean()?,
            _ if value.is_empty() => return refuse(format!("query {key:?} has no value")),
            "mtime" if value == "checkout" => {}
            "ref" => set_once("ref", &mut self.reference, value.into())?,
            "tag" => set_once("ref", &mut self.reference, below("refs/tags/"))?,
            "branch" => set_once("ref", &mut self.reference, below("refs/heads/"))?,
            "subdir" => set_once("subdir", &mut self.directory, value.into())?,
            "checksum" | "commit" if value.chars().all(|c| c.is_ascii_hexdigit()) => {
                set_once("checksum", self.checksum.get_or_insert_default(), value.to_lowercase())?;
            }
            "checksum" | "commit" | "mtime" => {
                return refuse(format!("unsupported {key} value for Git: {value:?}"));
            }
            _ => return refuse(format!("unexpected query {key:?}")),
        }
        Ok(())
    }

    /// Refuses what `git` or `ssh` would take for an option, or for more than the name of a commit.
    fn check(&self) -> Result<()> {
        let address = self.remote.split_once("://").map_or(&*self.remote, |(_, rest)| rest);
        let authority = address.split('/').next().unwrap_or_default();
        if authority.split('@').any(|part| part.starts_with('-'))
            || self.remote.contains(char::is_control)
        {
            return refuse(format!("invalid Git remote {:?}", self.remote));
        }
        if self.reference.starts_with(['-', '+'])
            || self.reference.contains(|c: char| c.is_control() || " :*".contains(c))
        {
            return refuse(format!("invalid Git ref {:?}", self.reference));
        }
        Ok(())
    }
}

fn is_remote(text: &str) -> bool {
    if let Some((scheme, rest)) = text.split_once("://") {
        return match scheme.to_lowercase().as_str() {
            "http" | "https" => rest.contains('/') && rest.ends_with(".git"),
            scheme => matches!(scheme, "git" | "ssh"),
        };
    }
    // The form of `scp`: `user@host:path`.
    let is_word = |word: &str, signs: &str| {
        !word.is_empty() && word.chars().all(|c| c.is_ascii_alphanumeric() || signs.contains(c))
    };
    let login = text.split_once(':').and_then(|(login, _)| login.split_once('@'));
    login.is_some_and(|(user, host)| is_word(user, "-_") && is_word(host, "-."))
}

fn set_once(name: &str, field: &mut String, value: String) -> Result<()> {
    if !field.is_empty() && *field != value {
        return refuse(format!("{name} conflicts: {field:?} vs {value:?}"));
    }
    *field = value;
    Ok(())
}

/// Removes the percent-encoding of a part of a URL.
pub(crate) fn decode(text: &str) -> String {
    percent_decode_str(text).decode_utf8_lossy().into_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reads_git_urls() {
        for (text, expect) in [
            ("https://h/a.git", "https://h/a.git||"),
            ("https://h/a.git#v1:x/../../y/", "https://h/a.git|v1|y"),
            ("git@h:a/b#main", "git@h:a/b|main|"),
            ("git://h/a?tag=v1&subdir=d%20e", "git://h/a|refs/tags/v1|d e"),
            ("github.com/a/b", "https://github.com/a/b||"),
            ("https://h/a.tar", "none"),
            ("https://h.git", "none"),
            ("./a@b:c", "none"),
            ("file:///a.git", "none"),
            ("-a@h:b", "invalid Git remote \"-a@h:b\""),
            ("ssh://u@-h/b", "invalid Git remote \"ssh://u@-h/b\""),
            ("git://h/a#%2Db", "invalid Git ref \"-b\""),
            ("git://h/a?ref=a#b", "ref conflicts: \"b\" vs \"a\""),
            ("git://h/a?commit=-x", "unsupported commit value for Git: \"-x\""),
            ("git://h/a?x=1", "unexpected query \"x\""),
        ] {
            let got = match Git::read(text) {
                Ok(Some(git)) => format!("{}|{}|{}", git.remote, git.reference, git.directory),
                Ok(None) => "none".to_owned(),
                Err(error) => error.message,
            };
            assert_eq!(got, expect, "{text}");
        }
    }
}
