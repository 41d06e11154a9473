//! Templates in a service's environment, hostname and mounts, such as `{{.Node.Hostname}}` and `{{.Task.Slot}}`.
//!
//! Managers expand a specification to validate it, agents to run a task. The language is the subset of Go's
//! `text/template` with text, fields, variables, conditions, loops over maps and functions; template definitions are
//! refused. Error messages match Go's. Pure, and bounded: all templates of a specification share one budget of steps
//! and bytes. Mirrors SwarmKit's package `template`.

mod action;
mod budget;
mod call_error;
mod container;
mod error;
mod evaluate;
mod fields;
mod functions;
#[cfg(any(test, fuzzing))]
pub mod fuzzing;
mod lexer;
mod parser;
mod payload;
mod printf;
mod tag_functions;
mod tree;
mod value;

use std::collections::BTreeMap;

use budget::Budget;
pub use container::expand_container;
pub use error::Error;
use evaluate::Evaluator;
pub use fields::expand_fields;
use functions::Extra;
pub use payload::Sources;
use value::Value;

/// The values that templates can refer to.
#[derive(Debug, Clone, Default)]
pub struct Context {
    /// `.Service.ID`
    pub service_id: String,
    /// `.Service.Name`
    pub service_name: String,
    /// `.Service.Labels`
    pub service_labels: BTreeMap<String, String>,
    /// `.Node.ID`
    pub node_id: String,
    /// `.Node.Hostname`
    pub node_hostname: String,
    /// `.Node.Platform.OS`
    pub os: String,
    /// `.Node.Platform.Architecture`
    pub architecture: String,
    /// `.Task.ID`
    pub task_id: String,
    /// `.Task.Name`
    pub task_name: String,
    /// `.Task.Slot`; the node's ID for a task without a slot.
    pub task_slot: String,
}

/// Expands the texts of one specification, which share a budget.
struct Expander {
    root: Value,
    budget: Budget,
}

impl Expander {
    fn expand(&mut self, text: &str) -> Result<String, Error> {
        self.expand_with(text, Extra::None)
    }

    fn expand_with(&mut self, text: &str, extra: Extra<'_>) -> Result<String, Error> {
        if !text.contains("{{") {
            return Ok(text.to_owned());
        }
        let nodes = parser::parse(text, extra, &mut self.budget)?;
        Evaluator::new(text, self.root.clone(), extra, &mut self.budget).run(&nodes)
    }
}

impl Context {
    /// Expands a text.
    ///
    /// # Errors
    /// Go's message if the template is malformed or refers to something that does not exist.
    pub fn expand(&self, text: &str) -> Result<String, Error> {
        self.expander().expand(text)
    }

    fn expander(&self) -> Expander {
        Expander { root: self.root(), budget: Budget::default() }
    }

    fn root(&self) -> Value {
        let text = |text: &str| Value::text(text);
        let platform = vec![("Architecture", text(&self.architecture)), ("OS", text(&self.os))];
        let service = vec![
            ("ID", text(&self.service_id)),
            ("Name", text(&self.service_name)),
            ("Labels", Value::map(&self.service_labels)),
        ];
        let node = vec![
            ("ID", text(&self.node_id)),
            ("Hostname", text(&self.node_hostname)),
            ("Platform", Value::record("template.Platform", platform)),
        ];
        let task = vec![
            ("ID", text(&self.task_id)),
            ("Name", text(&self.task_name)),
            ("Slot", text(&self.task_slot)),
        ];
        let service_type = "struct { ID string; Name string; Labels map[string]string }";
        let node_type = "struct { ID string; Hostname string; Platform template.Platform }";
        let task_type = "struct { ID string; Name string; Slot string }";
        let fields = vec![
            ("Service", Value::record(service_type, service)),
            ("Node", Value::record(node_type, node)),
            ("Task", Value::record(task_type, task)),
        ];
        Value::record("*template.Context", fields)
    }
}

#[cfg(test)]
mod tests;
