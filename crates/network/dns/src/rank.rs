//! How much a name that a deployer has chosen counts for a client. Pure.
//!
//! Of the records that have a name, only those of the best rank answer. So outside the deployer's stacks, such a name
//! neither wins over another nor joins it.

use crate::protocol::{Endpoint, Record};

/// The best comes first.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Rank {
    /// No deployer has chosen the name, or the client is that deployer's too.
    Trusted,
    /// The name says whose it is, like `shop_web` or `web.shop_default`.
    Qualified,
    /// A name like `web` on a network of its own stack. It counts only if nobody else has it, here or upstream.
    Short,
}

/// A client's question on one of its networks.
#[derive(Clone, Copy)]
pub(crate) struct Lookup<'a> {
    pub(crate) client: &'a Endpoint,
    /// In lower case, and without the network's name.
    pub(crate) name: &'a str,
    /// Whether the client has asked for `NAME.NETWORK`.
    pub(crate) names_network: bool,
}

impl Lookup<'_> {
    /// `None` if the client does not see the record under this name.
    pub(crate) fn rank(self, record: &Record) -> Option<Rank> {
        let Some(owner) = record.confined_to.first() else { return Some(Rank::Trusted) };
        if record.confined_to.iter().any(|stack| Some(stack.as_str()) == self.client.stack()) {
            return Some(Rank::Trusted);
        }
        let mut prefixes = ["tasks.", "peers."].into_iter();
        let label = prefixes.find_map(|it| self.name.strip_prefix(it)).unwrap_or(self.name);
        // The swarm itself makes the first name, from that of the service.
        let is_first = record.names.first().is_some_and(|it| it.eq_ignore_ascii_case(self.name));
        let is_own = |name| stack_of(name) == Some(owner.as_str());
        let is_own_network = is_own(&self.client.network);
        if is_first
            || (is_own(label) && !label.contains('.'))
            || (is_own_network && self.names_network)
        {
            return Some(Rank::Qualified);
        }
        (is_own_network && !label.contains(['.', '_'])).then_some(Rank::Short)
    }
}

impl Endpoint {
    /// The stack that owns the container's name.
    pub(crate) fn stack(&self) -> Option<&str> {
        stack_of(self.names.first()?)
    }
}

pub(crate) fn stack_of(name: &str) -> Option<&str> {
    name.split_once('_').map(|(stack, _)| stack)
}
