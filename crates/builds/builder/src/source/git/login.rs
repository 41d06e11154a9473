//! The user and password in the URL of a Git repository.
//!
//! Git would store them in `.git`, also for submodules, and show them in its command lines to all users of the node. So
//! it gets the URL without them, and asks a credential helper that reads the environment.

use percent_encoding::percent_decode_str;

const HELPER: &str =
    r#"!f() { printf 'username=%s\npassword=%s\n' "$URL_USER" "$URL_PASSWORD"; }; f"#;

/// How Git reaches a remote.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Login {
    /// The remote without credentials.
    pub(super) url: String,
    /// The options of `git` that install the helper, for this server only.
    pub(super) options: Vec<String>,
    pub(super) variables: Vec<(&'static str, String)>,
}

impl Login {
    pub(super) fn of(remote: &str) -> Self {
        Self::with_credentials(remote).unwrap_or(Self { url: remote.to_owned(), ..Self::default() })
    }

    fn with_credentials(remote: &str) -> Option<Self> {
        let (scheme, rest) = remote.split_once("://")?;
        let scheme = ["http", "https"].into_iter().find(|web| scheme.eq_ignore_ascii_case(web))?;
        let (authority, path) = rest.split_once('/')?;
        let (credentials, host) = authority.rsplit_once('@')?;
        let (user, password) = credentials.split_once(':').unwrap_or((credentials, ""));
        let decode = |text| percent_decode_str(text).decode_utf8_lossy().into_owned();
        Some(Self {
            url: format!("{scheme}://{host}/{path}"),
            options: vec!["-c".to_owned(), format!("credential.{scheme}://{host}.helper={HELPER}")],
            variables: vec![("URL_USER", decode(user)), ("URL_PASSWORD", decode(password))],
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn credentials_move_to_the_environment() {
        for (given, user, password) in
            [("me:p%40ss", "me", "p@ss"), ("token", "token", ""), (":token", "", "token")]
        {
            let login = Login::of(&format!("HTTPS://{given}@host:8443/a@b.git"));
            assert_eq!(login.url, "https://host:8443/a@b.git");
            assert!(login.options[1].starts_with("credential.https://host:8443.helper="));
            assert_eq!(
                login.variables,
                [("URL_USER", user.into()), ("URL_PASSWORD", password.into())]
            );
        }
        for url in ["https://host/a@b.git", "ssh://git@host/r.git", "git@host:r.git"] {
            assert_eq!(Login::of(url), Login { url: url.to_owned(), ..Login::default() });
        }
    }
}
