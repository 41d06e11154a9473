//! Finds a configuration that HAProxy accepts, by leaving out settings of single containers that it rejects. So one
//! container's mistake does not affect the others.

use std::path::PathBuf;

use thiserror::Error;

use crate::bisect::bisect;
use crate::haproxy::{Haproxy, HaproxyError, Refusal};
use crate::omissions::Omissions;
use crate::plan::{Addresses, Candidate, Plan, plan};
use crate::render::{TemplateError, origins, render};
use crate::settings::Settings;

/// The inputs of a configuration.
#[derive(Debug)]
pub(crate) struct Wanted<'a> {
    pub(crate) candidates: &'a [Candidate],
    pub(crate) addresses: Addresses<'a>,
    pub(crate) settings: &'a Settings,
    pub(crate) template: Option<&'a str>,
    pub(crate) socket: PathBuf,
}

/// There is no configuration to apply.
#[derive(Debug, Error)]
pub(crate) enum ConfigError {
    #[error("the configuration is unchanged: {0}")]
    Template(#[from] TemplateError),
    #[error("haproxy refuses the configuration, which is unchanged: {0}")]
    Refused(Refusal),
    #[error("{0}")]
    Haproxy(HaproxyError),
}

impl Wanted<'_> {
    /// Plans what is served, without the omissions.
    pub(crate) fn plan(&self, omissions: &Omissions) -> Plan {
        plan(self.candidates, self.addresses, omissions)
    }

    /// Renders the configuration for a plan.
    pub(crate) fn render(&self, planned: &Plan) -> Result<String, TemplateError> {
        render(self.template, self.settings, &self.socket, &planned.hosts)
    }

    /// Returns a configuration that HAProxy accepts: either the running one, or the one that it checked last.
    ///
    /// # Errors
    /// [`ConfigError`] if it accepts none, whatever is left out.
    pub(crate) async fn find_accepted(&self, haproxy: &Haproxy) -> Result<String, ConfigError> {
        let mut omissions = Omissions::default();
        loop {
            let planned = self.plan(&omissions);
            let text = self.render(&planned)?;
            if haproxy.runs(&text) {
                return Ok(text);
            }
            let refusal = match haproxy.check(&text).await {
                Ok(()) => return Ok(text),
                Err(HaproxyError::Refused(refusal)) => refusal,
                Err(error) => return Err(ConfigError::Haproxy(error)),
            };
            let before = omissions.clone();
            for origin in origins(&text, &refusal.lines, &planned.hosts) {
                omissions.add(origin);
            }
            if omissions == before {
                omissions = self.bisect(haproxy, &before).await?.unwrap_or(omissions);
            }
            if omissions == before {
                return Err(ConfigError::Refused(refusal));
            }
            for (id, what) in omissions.since(&before) {
                let candidate = self.candidates.iter().find(|candidate| candidate.id == id);
                let name = candidate.map_or_default(Candidate::display_name);
                tracing::warn!("{name}: haproxy refuses {what}, left out: {refusal}");
            }
        }
    }

    /// Finds what must be left out if HAProxy names no line of a container. Returns `None` if leaving things out does
    /// not help.
    async fn bisect(
        &self,
        haproxy: &Haproxy,
        known: &Omissions,
    ) -> Result<Option<Omissions>, ConfigError> {
        let ids: Vec<String> = self.candidates.iter().map(|one| one.id.clone()).collect();
        let is_accepted = async |omissions: &Omissions| {
            let text = self.render(&self.plan(omissions))?;
            match haproxy.check(&text).await {
                Ok(()) => Ok(true),
                Err(HaproxyError::Refused(_)) => Ok(false),
                Err(error) => Err(ConfigError::Haproxy(error)),
            }
        };
        bisect(&ids, known, is_accepted).await
    }
}

#[cfg(test)]
mod tests;
