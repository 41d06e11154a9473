//! Decodes a Dockerfile or an ignore file, whichever editor saved it.

use crate::error::{Error, Result, refuse};

/// The largest Dockerfile or ignore file. It leaves room for heredocs with whole programs.
pub const DOCKERFILE_BYTES_MAX: usize = 2 << 20;

/// Returns UTF-8 with Unix line ends. `name` is the file's name in messages.
pub(crate) fn decode(bytes: &[u8], name: &str) -> Result<String> {
    if bytes.len() > DOCKERFILE_BYTES_MAX {
        return refuse(format!("{name} is larger than {} MiB", DOCKERFILE_BYTES_MAX >> 20));
    }
    let text = match swarm_base::text(bytes.to_vec()) {
        Ok(text) => text,
        Err(error) if bytes.contains(&0) => return refuse(format!("cannot read {name}: {error}")),
        Err(_) => with_foreign_comments(bytes, name)?,
    };
    let line_end = if text.contains('\n') { "\r\n" } else { "\r" };
    Ok(text.replace(line_end, "\n"))
}

/// The text without the passwords in its URLs. Those of HTTP lose a name too, since tokens are often given as one.
pub(crate) fn without_credentials(text: &str) -> String {
    let mut parts = text.split("://");
    let mut shown = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let authority = part.split(['/', ' ', '"']).next().unwrap_or_default();
        let scheme = shown.rsplit(|c: char| !c.is_ascii_alphabetic()).next().unwrap_or_default();
        let is_web = ["http", "https"].iter().any(|web| scheme.eq_ignore_ascii_case(web));
        match authority.rfind('@').filter(|at| is_web || authority[..*at].contains(':')) {
            Some(at) => shown.extend(["://xxxxx", &part[at..]]),
            None => shown.extend(["://", part]),
        }
    }
    shown
}

/// Accepts other encodings in comments, where they do no harm.
fn with_foreign_comments(bytes: &[u8], name: &str) -> Result<String> {
    let bytes = bytes.trim_prefix("\u{feff}".as_bytes());
    for (line, number) in bytes.split(|byte| *byte == b'\n').zip(1..) {
        if str::from_utf8(line).is_err() && !line.trim_ascii_start().starts_with(b"#") {
            let message = format!("line {number} of {name} is not UTF-8: save it as UTF-8");
            return Err(Error::new(message).at(&(number..=number)));
        }
    }
    Ok(String::from_utf8_lossy(bytes).into_owned())
}
