//! The addresses of the pages. Opening an address never changes anything, since any site can link to it.

use std::fmt;

use maud::Render;
use swarm_client::objects::{NodeId, TaskId};
use swarm_http::percent::{decoded, decoded_query, encoded};

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Route {
    Overview,
    Findings,
    Services,
    Stack(String, Tab),
    Service(String, Tab),
    Node(NodeId),
    Task(TaskId, Tab),
    Networks,
    Volumes,
    Secrets,
    Activity,
    Audit,
    Unknown,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Tab {
    Summary,
    Logs,
    Settings,
    Terminal,
}

/// Which part of its list a page shows.
#[derive(Debug, Default)]
pub(crate) struct Query {
    pub(crate) search: String,
    /// Counts from 0, but from 1 in addresses.
    pub(crate) page: usize,
}

impl Route {
    pub(crate) fn parse(path: &str) -> Self {
        let parts: Vec<_> = path.split('/').filter(|part| !part.is_empty()).collect();
        let text = |part| decoded(part).into_owned();
        match parts[..] {
            [] => Self::Overview,
            ["findings"] => Self::Findings,
            ["services"] => Self::Services,
            ["stacks", name] => Self::Stack(text(name), Tab::Summary),
            ["stacks", name, "logs"] => Self::Stack(text(name), Tab::Logs),
            ["services", name] => Self::Service(text(name), Tab::Summary),
            ["services", name, "logs"] => Self::Service(text(name), Tab::Logs),
            ["services", name, "settings"] => Self::Service(text(name), Tab::Settings),
            ["nodes", id] => Self::Node(NodeId(text(id))),
            ["tasks", id] => Self::Task(TaskId(text(id)), Tab::Summary),
            ["tasks", id, "logs"] => Self::Task(TaskId(text(id)), Tab::Logs),
            ["tasks", id, "terminal"] => Self::Task(TaskId(text(id)), Tab::Terminal),
            ["networks"] => Self::Networks,
            ["volumes"] => Self::Volumes,
            ["secrets"] => Self::Secrets,
            ["activity"] => Self::Activity,
            ["audit"] => Self::Audit,
            _ => Self::Unknown,
        }
    }
}

impl fmt::Display for Route {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Overview | Self::Unknown => f.write_str("/"),
            Self::Findings => f.write_str("/findings"),
            Self::Services => f.write_str("/services"),
            Self::Stack(name, tab) => write!(f, "/stacks/{}{}", encoded(name), tab.suffix()),
            Self::Service(name, tab) => write!(f, "/services/{}{}", encoded(name), tab.suffix()),
            Self::Node(id) => write!(f, "/nodes/{}", encoded(&id.0)),
            Self::Task(id, tab) => write!(f, "/tasks/{}{}", encoded(&id.0), tab.suffix()),
            Self::Networks => f.write_str("/networks"),
            Self::Volumes => f.write_str("/volumes"),
            Self::Secrets => f.write_str("/secrets"),
            Self::Activity => f.write_str("/activity"),
            Self::Audit => f.write_str("/audit"),
        }
    }
}

impl Render for Route {
    fn render_to(&self, buffer: &mut String) {
        self.to_string().render_to(buffer);
    }
}

impl Tab {
    pub(crate) fn title(self) -> &'static str {
        match self {
            Self::Summary => "Summary",
            Self::Logs => "Logs",
            Self::Settings => "Settings",
            Self::Terminal => "Terminal",
        }
    }

    fn suffix(self) -> String {
        if self == Self::Summary {
            String::new()
        } else {
            format!("/{}", self.title().to_lowercase())
        }
    }
}

impl Query {
    pub(crate) fn parse(text: &str) -> Self {
        let value =
            |key| text.trim_start_matches('?').split('&').find_map(|pair| pair.strip_prefix(key));
        let page = value("page=").and_then(|page| page.parse::<usize>().ok()).unwrap_or(0);
        Self {
            search: value("q=").map(decoded_query).unwrap_or_default(),
            page: page.saturating_sub(1),
        }
    }

    /// The address of another page of the same search.
    pub(crate) fn at(&self, page: usize) -> String {
        format!("?q={}&page={}", encoded(&self.search), page + 1)
    }

    /// Whether one of the texts contains the search, in any case.
    pub(crate) fn matches(&self, texts: &[&str]) -> bool {
        let search = self.search.trim().to_lowercase();
        search.is_empty() || texts.iter().any(|text| text.to_lowercase().contains(&search))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_text_survives_an_address() {
        for text in ["web", "a/logs", "?q=1&page=2#", "50% + ü"] {
            let route = Route::Stack(text.into(), Tab::Logs);
            assert_eq!(Route::parse(&route.to_string()), route);
            let query = Query::parse(&Query { search: text.into(), page: 0 }.at(7));
            assert_eq!((&*query.search, query.page), (text, 7));
        }
    }
}
