//! The cookie that identifies a voter. It holds the voter's ID, the number of votes cast, and the last choice.
//!
//! The format is `voter=<id>-<number>-<choice>`. The cookie is not signed, because changing it only affects the voter's
//! own vote.

use std::str::FromStr;

use crate::ballot::{Choice, VoterId};

/// The cookie's name.
const NAME: &str = "voter";
/// How long a browser keeps the cookie. The survey ends earlier.
const KEPT_SECONDS: u32 = 30 * 24 * 3600;

/// A voter, as stored in the cookie.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Voter {
    /// The voter's ID.
    pub id: VoterId,
    /// The number of the last vote; 0 if there is none yet.
    pub number: i64,
    /// The last acknowledged choice.
    pub choice: Option<Choice>,
}

impl Voter {
    /// Creates a voter without any votes.
    #[must_use]
    pub fn newcomer() -> Self {
        Self { id: VoterId::random(), number: 0, choice: None }
    }

    /// Reads a `Cookie` header. Returns `None` if it has no valid voter cookie.
    #[must_use]
    pub fn from_header(header: &str) -> Option<Self> {
        header.split(';').find_map(|pair| {
            let (name, value) = pair.trim().split_once('=')?;
            (name == NAME).then(|| value.parse().ok())?
        })
    }

    /// Returns the value of a `Cookie` header.
    #[must_use]
    pub fn header(&self) -> String {
        let choice = self.choice.map_or("", Choice::as_str);
        format!("{NAME}={}-{}-{choice}", self.id, self.number)
    }

    /// Returns the value of a `Set-Cookie` header. Scripts can't read the cookie, and browsers don't send it with forms
    /// of other sites.
    #[must_use]
    pub fn set_header(&self) -> String {
        format!("{}; Path=/; Max-Age={KEPT_SECONDS}; HttpOnly; SameSite=Lax", self.header())
    }
}

/// The value of a cookie is invalid.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("not a voter's cookie")]
pub struct InvalidCookie;

impl FromStr for Voter {
    type Err = InvalidCookie;

    fn from_str(value: &str) -> Result<Self, InvalidCookie> {
        let mut parts = value.splitn(3, '-');
        let mut next = || parts.next().ok_or(InvalidCookie);
        let id = next()?.parse().map_err(|_| InvalidCookie)?;
        let number: i64 = next()?.parse().map_err(|_| InvalidCookie)?;
        let choice = match next()? {
            "" => None,
            choice => Some(choice.parse().map_err(|_| InvalidCookie)?),
        };
        if number >= 0 { Ok(Self { id, number, choice }) } else { Err(InvalidCookie) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cookies_can_be_parsed_back() {
        let mut voter = Voter::newcomer();
        for choice in [None, Some(Choice::Cats), Some(Choice::Dogs)] {
            voter.choice = choice;
            voter.number += 1;
            let header = format!("theme=dark; {}; x", voter.header());
            assert_eq!(Voter::from_header(&header), Some(voter.clone()));
            assert!(voter.set_header().starts_with(&format!("{}; ", voter.header())));
        }
    }

    #[test]
    fn invalid_cookies_are_ignored() {
        let id = VoterId::random();
        for header in [
            String::new(),
            "voter".into(),
            "voter=".into(),
            format!("voter={id}"),
            format!("voter={id}-1"),
            format!("voter={id}--1-cats"),
            format!("voter={id}-99999999999999999999-cats"),
            format!("voter={id}-1-birds"),
            format!("voters={id}-1-cats"),
        ] {
            assert_eq!(Voter::from_header(&header), None, "{header}");
        }
    }
}
