//! Chooses an engine for a container: filters drop unsuitable engines, and the strategy ranks the rest. Does no I/O.
//!
//! Mirrors docker/swarm's `scheduler` package. If no engine meets all conditions, the soft ones are ignored.

mod expression;
mod filter;
mod node;
mod ranking;
mod request;
mod strategy;

use std::borrow::Borrow;

use thiserror::Error;

#[cfg(any(test, fuzzing))]
pub(crate) use expression::Expression;
pub(crate) use filter::Filter;
pub(crate) use node::{Container, Image, Node, is_same_image};
pub(crate) use request::{Request, bindings};
pub(crate) use strategy::Strategy;

use filter::Softness;
use ranking::Ranking;

/// Why no engine was found for a container, in docker/swarm's words.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub(crate) enum PlacementError {
    /// No engine is known.
    #[error("No nodes available in the cluster")]
    NoNodes,
    /// No engine is healthy.
    #[error("No healthy node available in the cluster")]
    NoHealthyNode,
    /// Every engine was dropped by some filter. Lists the conditions of the filters that were applied, one per line.
    #[error("Unable to find a node that satisfies the following conditions {0}")]
    Unsatisfied(String),
    /// The remaining engines are full.
    #[error("no resources available to schedule container")]
    NoResources,
}

/// A strategy, and the filters in their order.
#[derive(Debug, Clone)]
pub(crate) struct Scheduler {
    pub(crate) strategy: Strategy,
    pub(crate) filters: Vec<Filter>,
}

impl Scheduler {
    /// Returns the engines that can take the container, best first.
    ///
    /// # Errors
    /// [`PlacementError`] if there is none.
    pub(crate) fn select<'n, T: Borrow<Node>>(
        &self,
        nodes: &'n [T],
        request: &Request,
    ) -> Result<Ranking<'n, T>, PlacementError> {
        if nodes.is_empty() {
            return Err(PlacementError::NoNodes);
        }
        self.pass(nodes, request, Softness::Enforced)
            .or_else(|_| self.pass(nodes, request, Softness::Ignored))
    }

    fn pass<'n, T: Borrow<Node>>(
        &self,
        nodes: &'n [T],
        request: &Request,
        softness: Softness,
    ) -> Result<Ranking<'n, T>, PlacementError> {
        let mut left: Vec<&T> = nodes.iter().collect();
        for (index, filter) in self.filters.iter().enumerate() {
            let is_kept = filter.judge(request, softness);
            match is_kept {
                Ok(is_kept) => left.retain(|node| is_kept((*node).borrow())),
                Err(_) => left.clear(),
            }
            if left.is_empty() {
                return Err(self.refusal(*filter, &self.filters[..=index], request));
            }
        }
        let ranking = self.strategy.rank(left, request);
        if ranking.is_empty() { Err(PlacementError::NoResources) } else { Ok(ranking) }
    }

    fn refusal(&self, failed: Filter, asked: &[Filter], request: &Request) -> PlacementError {
        if failed == Filter::Health {
            return PlacementError::NoHealthyNode;
        }
        let mut told = String::new();
        for filter in asked {
            match filter.conditions(request) {
                Ok(conditions) if conditions.is_empty() => {}
                Ok(conditions) => {
                    told.push_str(&format!("\n[{}]", conditions.join(" ")));
                }
                Err(error) => {
                    told.push_str(&format!("\nerror from {} filter: {error}", filter.name()));
                    break;
                }
            }
        }
        PlacementError::Unsatisfied(told)
    }
}

#[cfg(test)]
mod tests;
