//! What a deployer may use, or a viewer may see.

use std::ops::RangeInclusive;

use swarm_docker_values::reference::Reference;
use swarm_proto::stack::is_within;
use swarm_proto::users;
use swarm_task_rules::labels::http;

use crate::{InvalidSetting, Role};

/// Every connection of a deployer compares its grant with the stored one, several times a second.
pub(crate) const ENTRIES_MAX: usize = 100;
/// The most that the name of a service or a network may have.
const NAME_BYTES_MAX: usize = 63;

/// The stacks of a deployer, and what their services may use besides.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Grant {
    stacks: Vec<String>,
    networks: Vec<String>,
    ports: Vec<RangeInclusive<u16>>,
    images: Vec<String>,
    domains: Vec<String>,
    /// Other stacks whose names lie within these, such as `shop_eu` for `shop`.
    nested: Vec<String>,
}

impl Grant {
    /// Checks a grant for a user with this role.
    pub fn parse(role: Role, given: &users::Grant) -> Result<Self, InvalidSetting> {
        let users::Grant { stacks, networks, ports, images, domains } = given;
        let entries = stacks.len() + networks.len() + ports.len() + images.len() + domains.len();
        match role {
            Role::Deployer if stacks.is_empty() => return Err(InvalidSetting::NoStack),
            Role::Admin if entries > 0 => return Err(InvalidSetting::NeedlessGrant),
            Role::Viewer if entries > stacks.len() => return Err(InvalidSetting::NeedlessGrant),
            _ if entries > ENTRIES_MAX => return Err(InvalidSetting::LargeGrant),
            _ => {}
        }
        Ok(Self {
            stacks: all(stacks, stack, InvalidSetting::Stack)?,
            networks: all(networks, network, InvalidSetting::Network)?,
            ports: all(ports, port_range, InvalidSetting::Port)?,
            images: all(images, repository, InvalidSetting::Image)?,
            domains: all(domains, http::host, InvalidSetting::Domain)?,
            nested: Vec::new(),
        })
    }

    /// The names of the stacks.
    pub fn stacks(&self) -> &[String] {
        &self.stacks
    }

    /// The grant as a user writes it.
    pub fn written(&self) -> users::Grant {
        let Self { stacks, networks, ports, images, domains, .. } = self.clone();
        let text = |(first, last)| {
            if first == last { format!("{first}") } else { format!("{first}-{last}") }
        };
        let ports = ports.into_iter().map(RangeInclusive::into_inner).map(text).collect();
        users::Grant { stacks, networks, ports, images, domains }
    }

    /// Leaves the names of these other stacks to them.
    pub fn without(&self, others: impl IntoIterator<Item = String>) -> Self {
        let nested = others.into_iter().filter(|other| self.stack_of(other).is_some());
        Self { nested: nested.collect(), ..self.clone() }
    }

    /// The other stacks whose names begin like those of the grant's.
    pub fn nested(&self) -> &[String] {
        &self.nested
    }

    /// Whether an object with this name and this stack's label belongs to the stacks.
    pub fn owns(&self, name: &str, label: Option<&str>) -> bool {
        self.stack_of(name).is_some_and(|own| match label {
            Some(label) => label == own,
            None => !self.nested.iter().any(|other| is_within(name, other)),
        })
    }

    /// The stack to which a name belongs: `shop_web` belongs to `shop`.
    pub fn stack_of(&self, name: &str) -> Option<&str> {
        let (stack, _) = name.split_once('_')?;
        self.stacks.iter().map(String::as_str).find(|own| *own == stack)
    }

    /// Whether services may join the network with this name, although it is not of the stacks.
    pub fn has_network(&self, name: &str) -> bool {
        self.networks.iter().any(|granted| granted == name)
    }

    /// Whether services may publish this port.
    pub fn has_port(&self, port: u32) -> bool {
        u16::try_from(port).is_ok_and(|port| self.ports.iter().any(|range| range.contains(&port)))
    }

    /// Whether services may have routes for this host, which is in its normal form.
    pub fn has_domain(&self, host: &str) -> bool {
        self.domains.iter().any(|granted| {
            granted == host || granted.strip_prefix('*').is_some_and(|end| host.ends_with(end))
        })
    }

    /// Whether services may run a build of this repository, although it is not of the stacks.
    pub fn has_image(&self, repository: &str) -> bool {
        self.images.iter().any(|granted| granted == repository)
    }
}

fn all<T>(
    texts: &[String],
    parse: fn(&str) -> Option<T>,
    error: InvalidSetting,
) -> Result<Vec<T>, InvalidSetting> {
    texts.iter().map(|text| parse(text).ok_or(error)).collect()
}

/// With `_` in its name, the stack `shop_eu` would own the volume `eu_data` of the stack `shop`.
fn stack(name: &str) -> Option<String> {
    let is_plain = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit();
    let is_valid = name.starts_with(is_plain) && name.chars().all(|c| is_plain(c) || c == '-');
    (is_valid && name.len() < NAME_BYTES_MAX).then(|| name.to_owned())
}

fn network(name: &str) -> Option<String> {
    let is_valid = (1..=NAME_BYTES_MAX).contains(&name.len())
        && name.chars().all(|c| c.is_ascii_alphanumeric() || "-_".contains(c));
    (is_valid && !["bridge", "host", "ingress"].contains(&name)).then(|| name.to_owned())
}

fn port_range(text: &str) -> Option<RangeInclusive<u16>> {
    let (first, last) = text.split_once('-').unwrap_or((text, text));
    Some(first.parse().ok()?..=last.parse().ok()?).filter(|it| !it.is_empty() && !it.contains(&0))
}

fn repository(text: &str) -> Option<String> {
    let reference = Reference::parse(text).ok()?;
    (reference.tag().is_none() && reference.digest().is_none()).then(|| reference.familiar_name())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(
        role: Role,
        [stacks, networks, ports, images]: [&str; 4],
    ) -> Result<Grant, InvalidSetting> {
        let [stacks, networks, ports, images] = [stacks, networks, ports, images]
            .map(|list| list.split_whitespace().map(str::to_owned).collect());
        Grant::parse(role, &users::Grant { stacks, networks, ports, images, domains: Vec::new() })
    }

    #[test]
    fn a_grant_covers_only_what_it_names() {
        let grant =
            parse(Role::Deployer, ["shop a-1", "proxy", "80 8000-8099", "docker.io/library/base"])
                .expect("valid");
        for (name, expect) in [
            ("shop_web", Some("shop")),
            ("a-1_b_c", Some("a-1")),
            ("shop", None),
            ("shop2_web", None),
            ("Shop_web", None),
            ("my_shop_web", None),
        ] {
            assert_eq!(grant.stack_of(name), expect, "{name}");
        }
        let ports = [79, 80, 8000, 8099, 8100, 65_536 + 80].map(|port| grant.has_port(port));
        assert_eq!(ports, [false, true, true, true, false, false]);
        assert!(grant.has_network("proxy") && !grant.has_network("prox"));
        assert!(grant.has_image("base") && !grant.has_image("base2"));
    }

    #[test]
    fn a_wrong_grant_is_refused() {
        assert_eq!(parse(Role::Admin, ["shop", "", "", ""]), Err(InvalidSetting::NeedlessGrant));
        assert_eq!(parse(Role::Viewer, ["shop", "", "80", ""]), Err(InvalidSetting::NeedlessGrant));
        for (lists, expect) in [
            (["", "proxy", "", ""], InvalidSetting::NoStack),
            (["shop_eu", "", "", ""], InvalidSetting::Stack),
            (["example.org", "", "", ""], InvalidSetting::Stack),
            (["a", "host", "", ""], InvalidSetting::Network),
            (["a", "", "0", ""], InvalidSetting::Port),
            (["a", "", "9-8", ""], InvalidSetting::Port),
            (["a", "", "80/tcp", ""], InvalidSetting::Port),
            (["a", "", "", "base:1"], InvalidSetting::Image),
            (["a", "", &"1 ".repeat(100), ""], InvalidSetting::LargeGrant),
        ] {
            assert_eq!(parse(Role::Deployer, lists), Err(expect), "{lists:?}");
        }
    }
}
