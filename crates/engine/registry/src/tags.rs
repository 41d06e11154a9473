//! Lists the tags of a repository, in order to pull all of them.

use serde::Deserialize;

use super::failure::Failure;
use super::session::Session;

/// The limit for registries that split the list into pages; each page has a hundred tags or more.
const PAGES_MAX: usize = 1000;

#[derive(Deserialize)]
struct Page {
    /// `null` in a repository whose images were all removed.
    tags: Option<Vec<String>>,
}

impl Session {
    /// Returns all tags, in the registry's order.
    pub(super) async fn tags(&self) -> std::result::Result<Vec<String>, Failure> {
        let mut tags = Vec::new();
        let mut next = Some("tags/list".to_owned());
        for _ in 0..PAGES_MAX {
            let Some(page) = next.take() else { break };
            let (body, link) = self.page(&page).await?;
            let page: Page = serde_json::from_slice(&body).map_err(|error| {
                let message = format!("the registry's list of tags can't be read: {error}");
                Failure::answer(swarm_base::error::Error::system(message))
            })?;
            tags.extend(page.tags.unwrap_or_default());
            next = link.as_deref().and_then(next_page);
        }
        Ok(tags)
    }
}

/// The query of the next page, from `</v2/NAME/tags/list?last=b&n=2>; rel="next"`.
fn next_page(link: &str) -> Option<String> {
    let (target, rest) = link.trim().strip_prefix('<')?.split_once('>')?;
    let (_, query) = target.split_once('?')?;
    rest.contains("next").then(|| format!("tags/list?{query}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pages_follow_their_links() {
        for (link, expect) in [
            (r#"</v2/a/b/tags/list?last=v1&n=2>; rel="next""#, Some("tags/list?last=v1&n=2")),
            (r#"<https://r.example/v2/a/tags/list?n=2>; rel="next""#, Some("tags/list?n=2")),
            ("nonsense", None),
            ("", None),
        ] {
            assert_eq!(next_page(link).as_deref(), expect, "{link}");
        }
    }
}
