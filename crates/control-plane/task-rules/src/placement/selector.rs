//! Selectors of services: what a rule about neighbours refers to.

use std::fmt;

use swarm_proto::stack::STACK_LABEL;
use swarm_proto::v1::Annotations;

/// Selects services. Names and values are in lower case, because they are compared case-insensitively.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Selector {
    /// The service with this name.
    Name(String),
    /// All services with this label (name, value).
    Label(String, String),
}

/// A rule about running beside certain services.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct AffinityTerm {
    /// The services that the rule is about.
    pub services: Selector,
    /// Whether to run beside one of their tasks, or beside none.
    pub wanted: bool,
}

impl Selector {
    /// Selects the service with this name.
    pub fn name(name: &str) -> Self {
        Self::Name(name.to_lowercase())
    }

    /// Selects the services that have this label.
    pub fn label(name: &str, value: &str) -> Self {
        Self::Label(name.to_owned(), value.to_lowercase())
    }

    /// Whether a deployer can make a service of any stack match, by giving it a label.
    pub fn is_open_to_all(&self) -> bool {
        matches!(self, Self::Label(name, _) if name != STACK_LABEL)
    }

    /// All selectors that match a service with these annotations.
    pub fn of(annotations: &Annotations) -> impl Iterator<Item = Self> {
        let labels = annotations.labels.iter().map(|(name, value)| Self::label(name, value));
        std::iter::once(Self::name(&annotations.name)).chain(labels)
    }
}

impl fmt::Display for Selector {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Name(name) => write!(f, "service {name}"),
            Self::Label(name, value) => write!(f, "services labelled {name}={value}"),
        }
    }
}
