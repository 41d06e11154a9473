//! Reads the files that give access to a repository. They are files because every user can see command lines.

use std::collections::HashMap;
use std::fs::File;
use std::io::{self, IsTerminal as _, Read};
use std::path::{Path, PathBuf};

use anyhow::{Context as _, bail};
use clap::Args;
use swarm_proto::repository::Credentials;
use swarm_repository::access::{FILE_BYTES_MAX, files, is_variable_name};

/// The flags of all commands that name a repository.
#[derive(Debug, Args)]
pub(crate) struct AccessFlags {
    /// File with the repository's password; "-" reads standard input. Without a copy of it, the backups are lost
    #[arg(long, value_name = "FILE")]
    password_file: Option<PathBuf>,
    /// File with lines such as AWS_ACCESS_KEY_ID=..., which restic gets as variables
    #[arg(long, value_name = "FILE")]
    env_file: Option<PathBuf>,
    /// For SFTP: file with a private key that has no passphrase
    #[arg(long, value_name = "FILE")]
    ssh_key: Option<PathBuf>,
    /// For SFTP: file with the server's key, as ssh-keyscan prints it
    #[arg(long, value_name = "FILE")]
    known_hosts: Option<PathBuf>,
    /// Image with restic 0.17.1 or later and a shell [default: restic/restic:0.18.1]
    #[arg(long)]
    pub(super) image: Option<String>,
}

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
enum LineError {
    #[error("line {0} is not of the form NAME=VALUE")]
    Form(usize),
    #[error("line {0} has a quote that does not end its value")]
    Quote(usize),
    #[error("line {0} has a $, which a shell would expand; put the value itself in single quotes")]
    Expansion(usize),
}

impl AccessFlags {
    pub(crate) fn is_empty(&self) -> bool {
        let files = [&self.password_file, &self.env_file, &self.ssh_key, &self.known_hosts];
        files.iter().all(|it| it.is_none()) && self.image.is_none()
    }

    /// Reads the files, and checks that they suit the address.
    pub(super) fn credentials(&self, url: &str) -> anyhow::Result<Credentials> {
        if self.password_file.is_none() {
            bail!("name the file with the repository's password in --password-file");
        }
        let text = |flag, file: &Option<PathBuf>| {
            let text = file.as_deref().map(read).transpose();
            // Its name stays out of the error, since users give the password itself by mistake.
            text.map(Option::unwrap_or_default)
                .with_context(|| format!("can't read the file of {flag}"))
        };
        let variables = text("--env-file", &self.env_file)?;
        let credentials = Credentials {
            password: text("--password-file", &self.password_file)?,
            environment: environment(&variables).context("the file of --env-file")?,
            ssh_key: text("--ssh-key", &self.ssh_key)?,
            known_hosts: text("--known-hosts", &self.known_hosts)?,
        };
        files(url, &credentials)?;
        Ok(credentials)
    }
}

fn read(file: &Path) -> io::Result<String> {
    let source: Box<dyn Read> = if file != "-" {
        Box::new(File::open(file)?)
    } else if io::stdin().is_terminal() {
        return Err(io::Error::other("a terminal would show it; use a pipe or a file"));
    } else {
        Box::new(io::stdin())
    };
    let mut bytes = Vec::new();
    source.take(FILE_BYTES_MAX as u64 + 1).read_to_end(&mut bytes)?;
    if bytes.len() > FILE_BYTES_MAX {
        return Err(io::Error::other(format!("it has more than {FILE_BYTES_MAX} bytes")));
    }
    swarm_base::text(bytes)
}

/// Parses a file that was written for Docker, systemd or a shell.
fn environment(text: &str) -> Result<HashMap<String, String>, LineError> {
    let lines = (1..).zip(text.lines().map(str::trim));
    let assignments = lines.filter(|(_, line)| !line.is_empty() && !line.starts_with('#'));
    let variables = assignments.map(|(number, line)| {
        let line = line.trim_prefix("export ");
        let (name, value) = line.split_once('=').ok_or(LineError::Form(number))?;
        if !is_variable_name(name.trim()) {
            return Err(LineError::Form(number));
        }
        Ok((name.trim().to_owned(), unquoted(value.trim(), number)?.to_owned()))
    });
    variables.collect()
}

fn unquoted(value: &str, number: usize) -> Result<&str, LineError> {
    let quote = value.chars().next().filter(|c| "'\"".contains(*c));
    let value = match quote {
        None => value.split(" #").next().unwrap_or_default().trim_end(),
        Some(quote) => {
            let is_end = |rest: &str| rest.is_empty() || rest.trim_start().starts_with('#');
            let parts = value[1..].split_once(quote).filter(|(_, rest)| is_end(rest));
            parts.ok_or(LineError::Quote(number))?.0
        }
    };
    if quote != Some('\'') && value.contains('$') {
        return Err(LineError::Expansion(number));
    }
    Ok(value)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn variables_are_read_as_people_write_them() {
        for (text, expect) in [
            ("A=b/c+=", Ok("b/c+=")),
            ("# keys\r\n\r\nexport A=\"b c\"\r\n", Ok("b c")),
            ("  A = b # the key", Ok("b")),
            ("A='$b#\"' # the key", Ok("$b#\"")),
            ("A=", Ok("")),
            ("[default]\nA=b", Err(LineError::Form(1))),
            ("\nA: b=c", Err(LineError::Form(2))),
            ("A=\"b", Err(LineError::Quote(1))),
            ("A=$(pass key)", Err(LineError::Expansion(1))),
        ] {
            let value = environment(text).map(|all| all["A"].clone());
            assert_eq!(value, expect.map(str::to_owned), "{text}");
        }
    }
}
