//! Judges the routes that a deployer's service gets from the HTTP proxy, and the secrets that its labels name. Pure.

use swarm_task_rules::labels::http::{Claim, Http, Tls};

use super::denial::Denial;
use super::rules::Rules;
use crate::wire;

impl Rules {
    /// A service may keep the routes and the secrets that it has. The leader says what is wrong with invalid labels.
    pub(super) fn check_routes(
        &self,
        spec: &wire::ServiceSpec,
        old: Option<&wire::ServiceSpec>,
    ) -> Result<(), Denial> {
        let new = Claim::of(&spec.labels);
        if new.routes.is_empty() {
            return Ok(());
        }
        // Version 0.3.0 has stored invalid labels without judging their routes.
        let is_valid = |spec: &wire::ServiceSpec| Http::read(&spec.labels).is_ok();
        let old = old.filter(|old| is_valid(old) || !is_valid(spec));
        let old = old.map(|old| Claim::of(&old.labels)).filter(|old| !old.routes.is_empty());
        let mut changed = new
            .tls
            .iter()
            .filter(|(route, tls)| old.as_ref().is_none_or(|it| it.tls.get(route) != Some(tls)));
        if let Some((route, _)) = changed.find(|(route, _)| !self.grant.has_domain(&route.host)) {
            return Err(Denial::NotGranted("domain", route.host.clone()));
        }
        let is_kept = |tls: &Tls| old.iter().flat_map(|it| it.tls.values()).any(|it| it == tls);
        let certificates = new.tls.values().filter(|it| !is_kept(it)).filter_map(Tls::secret);
        let passwords = new.passwords.iter().map(String::as_str);
        let passwords =
            passwords.filter(|name| !old.as_ref().is_some_and(|it| it.passwords.contains(*name)));
        let foreign = certificates.chain(passwords).find(|it| !self.owns_secret(it));
        foreign.map_or(Ok(()), |name| Err(Denial::Foreign("secret", name.to_owned())))
    }

    /// The leader finds a secret by its name in any case.
    fn owns_secret(&self, name: &str) -> bool {
        let known = self.secrets.iter().find(|(known, _)| known.eq_ignore_ascii_case(name));
        known.map_or_else(|| self.grant.owns(name, None), |(_, is_own)| *is_own)
    }
}
