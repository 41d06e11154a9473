//! `docker search`: asks a registry's index, which is all that remains of version 1 of the protocol.

use reqwest::{Method, StatusCode};
use serde::{Deserialize, Serialize};
use swarm_base::error::{Error, Result};
use swarm_docker_values::filter::{Filters, boolean, values};
use swarm_docker_values::reference::DEFAULT_DOMAIN;

use super::address::domain;
use super::endpoint::Endpoint;
use super::failure::Failure;
use super::http::{self, Answer, PATIENCE, Problem};
use super::remote::Remote;
use super::session::{connect, first_working};
use crate::auth::RegistryAuth;
use crate::client::RegistryClient;

/// The host of Docker Hub's index.
const HUB: &str = "index.docker.io";
/// Docker's default and maximum for the number of results.
const LIMITS: (i64, i64) = (25, 100);
/// A result has a few hundred bytes.
const ANSWER_BYTES_MAX: usize = 4 * 1024 * 1024;

/// A repository that was found.
#[derive(Debug, Clone, Serialize)]
pub struct SearchResult {
    star_count: i64,
    is_official: bool,
    name: String,
    is_automated: bool,
    description: String,
}

#[derive(Deserialize)]
struct Page {
    results: Option<Vec<Entry>>,
}

/// Indexes send `null` for what they don't know.
#[derive(Deserialize)]
struct Entry {
    star_count: Option<i64>,
    is_official: Option<bool>,
    name: Option<String>,
    is_automated: Option<bool>,
    description: Option<String>,
}

impl RegistryClient {
    /// Searches the registry that `term` begins with, or else Docker Hub. A `limit` of 0 is the default.
    pub async fn search(
        &self,
        term: &str,
        limit: i64,
        filters: &Filters,
        auth: &RegistryAuth,
    ) -> Result<Vec<SearchResult>> {
        let is_wanted = selection(filters)?;
        let limit = if limit == 0 { LIMITS.0 } else { limit };
        if !(1..=LIMITS.1).contains(&limit) {
            let message = format!("limit {limit} is outside the range of [1, {}]", LIMITS.1);
            return Err(Error::invalid(message));
        }

        let (domain, words) = split(term)?;
        let endpoints = match domain.as_str() {
            DEFAULT_DOMAIN => {
                vec![Endpoint::secure(HUB.into())]
            }
            domain => self.config().own_endpoints(domain).await?,
        };
        let entries = first_working(endpoints, |endpoint| async move {
            let scopes = vec!["registry:catalog:search".to_owned()];
            let remote = connect(&endpoint, "", auth)?.with_scopes(scopes);
            ask(&remote, auth, words, limit).await.map_err(|problem| Failure::at(problem, &remote))
        });

        let results = entries.await?.into_iter().map(|entry| SearchResult {
            star_count: entry.star_count.unwrap_or_default(),
            is_official: entry.is_official.unwrap_or_default(),
            name: entry.name.unwrap_or_default(),
            is_automated: entry.is_automated.unwrap_or_default(),
            description: entry.description.unwrap_or_default(),
        });
        Ok(results.filter(is_wanted).collect())
    }
}

async fn ask(remote: &Remote, auth: &RegistryAuth, words: &str, limit: i64) -> Answer<Vec<Entry>> {
    match auth {
        RegistryAuth::Identity(_) => remote.log_in().await?,
        _ => remote.use_password().await?,
    }
    let mut url = remote.base.clone();
    url.set_path("/v1/search");
    url.query_pairs_mut().append_pair("q", words).append_pair("n", &limit.to_string());
    let request = remote.request_to(Method::GET, url).header("X-Docker-Token", "true").build()?;
    let response = remote.send_once(request, PATIENCE).await?;
    if response.status() != StatusCode::OK {
        return Err(Problem::Invalid(format!(
            "unexpected status code {}",
            response.status().as_u16()
        )));
    }
    let page: Page = serde_json::from_slice(&http::read(response, ANSWER_BYTES_MAX).await?)
        .map_err(|error| {
            Problem::Invalid(format!("error decoding registry search results: {error}"))
        })?;
    Ok(page.results.unwrap_or_default())
}

/// Splits a term into its registry and the words to look for.
fn split(term: &str) -> Result<(String, &str)> {
    if term.contains("://") {
        return Err(Error::invalid(format!(
            "invalid repository name: repository name ({term}) should not have a scheme"
        )));
    }
    let (domain, words) = match term.split_once('/') {
        Some((host, words)) if host.contains(['.', ':']) || host == "localhost" => {
            (domain(host)?, words)
        }
        _ => (DEFAULT_DOMAIN.to_owned(), term),
    };
    let official = words.strip_prefix("library/").filter(|_| domain == DEFAULT_DOMAIN);
    Ok((domain, official.unwrap_or(words)))
}

fn selection(filters: &Filters) -> Result<impl Fn(&SearchResult) -> bool + use<>> {
    let official = boolean(filters, "is-official")?;
    let automated = boolean(filters, "is-automated")?;
    let mut stars = 0;
    for text in values(filters, "stars") {
        let invalid = |_| Error::invalid(format!("invalid filter 'stars={text}'"));
        stars = text.parse::<i64>().map_err(invalid)?.max(stars);
    }
    Ok(move |result: &SearchResult| {
        result.star_count >= stars
            && official.is_none_or(|wanted| wanted == result.is_official)
            && automated.is_none_or(|wanted| wanted == result.is_automated)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn terms_may_name_a_registry() {
        for (term, domain, words) in [
            ("redis", "docker.io", "redis"),
            ("library/redis", "docker.io", "redis"),
            ("team/app", "docker.io", "team/app"),
            ("r.example/library/app", "r.example", "library/app"),
            ("localhost:5000/", "localhost:5000", ""),
        ] {
            assert_eq!(split(term).expect(term), (domain.to_owned(), words));
        }
        assert!(split("https://r.example/app").is_err());
    }
}
