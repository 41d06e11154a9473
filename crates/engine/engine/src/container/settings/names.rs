//! Container names: checks them, and generates one if the user gives none.

mod words;

use swarm_base::error::{Error, Result};
use words::{ADJECTIVES, NOUNS};

/// Checks a name that the user chose.
pub(crate) fn validate(name: &str) -> Result<&str> {
    let bare = name.trim_prefix('/');
    let mut characters = bare.chars();
    let legal = characters.next().is_some_and(|c| c.is_ascii_alphanumeric())
        && bare.len() > 1
        && characters.all(|c| c.is_ascii_alphanumeric() || "_.-".contains(c));
    if legal {
        return Ok(bare);
    }
    Err(Error::invalid(format!(
        "Invalid container name ({name}), only [a-zA-Z0-9][a-zA-Z0-9_.-] are allowed"
    )))
}

/// Generates a name. From the second attempt on, it ends in a digit.
pub(crate) fn generate(attempt: u32) -> String {
    let pick = |words: &[&'static str]| words[rand::random_range(0..words.len())];
    let name = format!("{}_{}", pick(ADJECTIVES), pick(NOUNS));
    if attempt == 0 { name } else { format!("{name}{}", rand::random_range(0..10_u32)) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn there_are_many_different_names() {
        for words in [ADJECTIVES, NOUNS] {
            assert!(words.is_sorted_by(|one, next| one < next), "sorted, and none twice");
            assert!(words.concat().bytes().all(|byte| byte.is_ascii_lowercase()));
        }
        assert!(ADJECTIVES.len() * NOUNS.len() > 75_000);
    }

    #[test]
    fn checks_names() {
        for (name, legal) in
            [("/web.1", true), ("a", false), ("-a", false), ("a b", false), ("a_b-c.d", true)]
        {
            assert_eq!(validate(name).is_ok(), legal, "{name}");
        }
    }
}
