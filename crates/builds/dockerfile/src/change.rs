//! `--change`: the instructions that `docker commit` and `docker import` take.

use serde_json::{Map, Value};

use crate::budget::Budget;
use crate::command::{Command, no_arguments};
use crate::error::{Result, refuse};
use crate::settings::Settings;
use crate::{statement, text, words};

const KEYWORDS: &str =
    "CMD ENTRYPOINT ENV EXPOSE HEALTHCHECK LABEL ONBUILD STOPSIGNAL USER VOLUME WORKDIR";

/// Applies instructions to the defaults of an image's containers. Refuses those that do more than that.
pub fn change(defaults: Map<String, Value>, changes: &[String]) -> Result<Map<String, Value>> {
    let statements = statement::split(&text::decode(changes.join("\n").as_bytes(), "--change")?)?;
    let mut settings = Settings::new(defaults);
    let budget = Budget::default();
    for statement in &statements.list {
        let (keyword, rest) = words::first(&statement.text);
        let keyword = keyword.to_uppercase();
        if !KEYWORDS.split(' ').any(|known| known == keyword) {
            return refuse(format!("{keyword} is not a valid change command"));
        }
        if rest.is_empty() && !matches!(keyword.as_str(), "CMD" | "ENTRYPOINT") {
            return Err(no_arguments(&keyword));
        }
        if let Command::Set(setting) = Command::parse(statement, statements.escape)? {
            settings.apply(&setting, statements.escape, &budget)?;
        }
    }
    Ok(settings.into_fields())
}
