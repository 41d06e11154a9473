//! Templates in the data of secrets and configs, which can also call `secret`, `config` and `env`.
//!
//! Mirrors SwarmKit's `template.PayloadContext`.

use std::collections::BTreeMap;

use crate::call_error::{CallError, Cause};
use crate::functions::Extra;
use crate::value::Value;
use crate::{Context, Error};

/// The functions that only payloads have.
pub(crate) const FUNCTIONS: [&str; 3] = ["secret", "config", "env"];

/// What the payloads of one task can include. Included data is not expanded again.
#[derive(Default)]
pub struct Sources<'a> {
    /// The task's secrets by target, as its specification spells it.
    pub secrets: BTreeMap<&'a str, &'a [u8]>,
    /// The task's configs by target.
    pub configs: BTreeMap<&'a str, &'a [u8]>,
    /// The task's environment variables by name.
    pub env: BTreeMap<&'a str, &'a str>,
}

impl Context {
    /// Expands the data of a secret or config. Each payload has a budget of its own.
    ///
    /// # Errors
    /// Go's message if the template is malformed or refers to something that does not exist.
    pub fn expand_payload(&self, text: &str, sources: &Sources<'_>) -> Result<String, Error> {
        self.expander().expand_with(text, Extra::Payload(sources))
    }
}

impl Sources<'_> {
    /// Calls one of [`FUNCTIONS`].
    pub(crate) fn call(&self, function: &str, arguments: &[Value]) -> Result<Value, CallError> {
        let name: &str = match arguments {
            [Value::Text(name)] => name,
            [other] => return Err(CallError::ArgumentType { wanted: "string", got: other.kind() }),
            _ => return Err(CallError::argument_count(function, 1, arguments.len())),
        };
        let files = match function {
            "secret" => &self.secrets,
            "config" => &self.configs,
            _ => return Ok(Value::text(self.env.get(name).copied().unwrap_or_default())),
        };
        let kind = function.to_owned();
        let cause = match files.get(name).map(|data| str::from_utf8(data)) {
            Some(Ok(text)) => return Ok(Value::text(text)),
            Some(Err(_)) => Cause::BinaryTarget { kind, name: name.to_owned() },
            None => Cause::NoTarget { kind, name: name.to_owned() },
        };
        Err(CallError::failed(function, cause))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn expand(text: &str) -> Result<String, Error> {
        let sources = Sources {
            secrets: [("key", &b"hunter2"[..]), ("binary", b"\xff")].into(),
            configs: [("/etc/a", &b"{{.Task.Slot}}"[..])].into(),
            env: [("MODE", "fast")].into(),
        };
        Context { task_slot: "3".into(), ..Context::default() }.expand_payload(text, &sources)
    }

    #[test]
    fn includes_secrets_configs_and_variables() {
        for (text, expect) in [
            (r#"{{secret "key"}} {{"key" | secret | len}}"#, "hunter2 7"),
            (r#"{{.Task.Slot}} {{config "/etc/a"}}"#, "3 {{.Task.Slot}}"),
            (r#"{{env "MODE"}}-{{env "UNSET"}}"#, "fast-"),
        ] {
            assert_eq!(expand(text).as_deref(), Ok(expect));
        }
    }

    #[test]
    fn errors_name_the_cause() {
        for (text, expect) in [
            (r#"{{secret "other"}}"#, "error calling secret: secret target other not found"),
            (r#"{{config "key"}}"#, "error calling config: config target key not found"),
            (r#"{{secret "binary"}}"#, "secret target binary is not UTF-8 text"),
            ("{{env}}", "wrong number of args for env: want 1 got 0"),
            (r#"{{range secret "key"}}{{end}}"#, "range can't iterate over string"),
        ] {
            let error = expand(text).expect_err(text).to_string();
            assert!(error.ends_with(expect), "{error}");
        }
    }

    #[test]
    fn specifications_can_not_read_secrets() {
        let error = Context::default().expand(r#"{{secret "key"}}"#).expect_err("undefined");
        assert_eq!(error.to_string(), r#"template: expansion:1: function "secret" not defined"#);
    }
}
