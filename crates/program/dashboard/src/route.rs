//! The addresses of the pages. Opening an address never changes anything, since any site can link to it.

use std::fmt;
use std::time::Duration;

use maud::{Output, ToHtml};
use swarm_client::objects::{NodeId, TaskId};
use swarm_http::percent::{decoded, decoded_query, encoded};

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum PageRoute {
    Overview,
    Findings,
    History(Period, Scope),
    Sites,
    Releases,
    Services,
    Stack(String, Tab),
    Service(String, Tab),
    Node(NodeId),
    Task(TaskId, Tab),
    Networks,
    Volumes,
    Copies,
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
    Releases,
}

/// How far a page of the history looks back.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Period {
    /// Its name in addresses, which `swarm status --since` understands too.
    pub(crate) key: &'static str,
    pub(crate) title: &'static str,
    pub(crate) length: Duration,
}

/// Whose history a page shows. The history knows services and nodes by their names.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Scope {
    Swarm,
    Service(String),
    Node(String),
}

impl Period {
    /// It covers the last night.
    pub(crate) const USUAL: Self = Self::new("12h", "12 hours", 12);
    pub(crate) const ALL: [Self; 4] = [
        Self::new("1h", "Hour", 1),
        Self::USUAL,
        Self::new("24h", "Day", 24),
        Self::new("7d", "Week", 7 * 24),
    ];

    const fn new(key: &'static str, title: &'static str, hours: u64) -> Self {
        Self { key, title, length: Duration::from_secs(hours * 3600) }
    }
}

/// Which part of its list a page shows.
#[derive(Debug, Default)]
pub(crate) struct Query {
    pub(crate) search: String,
    /// Counts from 0, but from 1 in addresses.
    pub(crate) page: usize,
}

impl PageRoute {
    pub(crate) fn parse(path: &str) -> Self {
        let parts: Vec<_> = path.split('/').filter(|part| !part.is_empty()).collect();
        let text = |part| decoded(part).into_owned();
        let history = |key: &str, scope| {
            let period = Period::ALL.into_iter().find(|it| it.key == key);
            period.map_or(Self::Unknown, |period| Self::History(period, scope))
        };
        match parts[..] {
            [] => Self::Overview,
            ["findings"] => Self::Findings,
            ["history"] => Self::History(Period::USUAL, Scope::Swarm),
            ["history", key] => history(key, Scope::Swarm),
            ["history", key, "services", name] => history(key, Scope::Service(text(name))),
            ["history", key, "nodes", name] => history(key, Scope::Node(text(name))),
            ["sites"] => Self::Sites,
            ["releases"] => Self::Releases,
            ["services"] => Self::Services,
            ["stacks", name] => Self::Stack(text(name), Tab::Summary),
            ["stacks", name, "logs"] => Self::Stack(text(name), Tab::Logs),
            ["stacks", name, "releases"] => Self::Stack(text(name), Tab::Releases),
            ["services", name] => Self::Service(text(name), Tab::Summary),
            ["services", name, "logs"] => Self::Service(text(name), Tab::Logs),
            ["services", name, "settings"] => Self::Service(text(name), Tab::Settings),
            ["nodes", id] => Self::Node(NodeId(text(id))),
            ["tasks", id] => Self::Task(TaskId(text(id)), Tab::Summary),
            ["tasks", id, "logs"] => Self::Task(TaskId(text(id)), Tab::Logs),
            ["tasks", id, "terminal"] => Self::Task(TaskId(text(id)), Tab::Terminal),
            ["networks"] => Self::Networks,
            ["volumes"] => Self::Volumes,
            ["volumes", "copies"] => Self::Copies,
            ["secrets"] => Self::Secrets,
            ["activity"] => Self::Activity,
            ["audit"] => Self::Audit,
            _ => Self::Unknown,
        }
    }
}

impl fmt::Display for PageRoute {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Overview | Self::Unknown => f.write_str("/"),
            Self::Findings => f.write_str("/findings"),
            Self::History(Period { key, .. }, scope) => match scope {
                Scope::Swarm => write!(f, "/history/{key}"),
                Scope::Service(name) => write!(f, "/history/{key}/services/{}", encoded(name)),
                Scope::Node(name) => write!(f, "/history/{key}/nodes/{}", encoded(name)),
            },
            Self::Sites => f.write_str("/sites"),
            Self::Releases => f.write_str("/releases"),
            Self::Services => f.write_str("/services"),
            Self::Stack(name, tab) => write!(f, "/stacks/{}{}", encoded(name), tab.suffix()),
            Self::Service(name, tab) => write!(f, "/services/{}{}", encoded(name), tab.suffix()),
            Self::Node(id) => write!(f, "/nodes/{}", encoded(&id.0)),
            Self::Task(id, tab) => write!(f, "/tasks/{}{}", encoded(&id.0), tab.suffix()),
            Self::Networks => f.write_str("/networks"),
            Self::Volumes => f.write_str("/volumes"),
            Self::Copies => f.write_str("/volumes/copies"),
            Self::Secrets => f.write_str("/secrets"),
            Self::Activity => f.write_str("/activity"),
            Self::Audit => f.write_str("/audit"),
        }
    }
}

impl ToHtml for PageRoute {
    fn append_html_to(&self, output: &mut Output) {
        output.push(self.to_string());
    }
}

impl Tab {
    pub(crate) fn title(self) -> &'static str {
        match self {
            Self::Summary => "Summary",
            Self::Logs => "Logs",
            Self::Settings => "Settings",
            Self::Terminal => "Terminal",
            Self::Releases => "Releases",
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
        Self { search: value("q=").map_or_default(decoded_query), page: page.saturating_sub(1) }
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
            let history = PageRoute::History(Period::USUAL, Scope::Node(text.into()));
            for route in [PageRoute::Stack(text.into(), Tab::Logs), history] {
                assert_eq!(PageRoute::parse(&route.to_string()), route);
            }
            let query = Query::parse(&Query { search: text.into(), page: 0 }.at(7));
            assert_eq!((&*query.search, query.page), (text, 7));
        }
    }
}
