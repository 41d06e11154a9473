//! Checks and converts the receivers of alerts. No answer and no error contains a URL, which is a secret. Pure.

use swarm_proto::alerts::Receiver;
use swarm_proto::alerts::receiver::Format;
use url::Url;

use crate::error::ApiError;
use crate::wire;

const NAME_BYTES_MAX: usize = 64;
const URL_BYTES_MAX: usize = 4096;

pub(super) fn from_json(
    wire::ReceiverRequest { name, format, url }: wire::ReceiverRequest,
) -> Result<Receiver, ApiError> {
    let is_name = name.len() <= NAME_BYTES_MAX
        && name.starts_with(|it: char| it.is_ascii_alphanumeric())
        && name
            .chars()
            .all(|it| it.is_ascii_lowercase() || it.is_ascii_digit() || "-_.".contains(it));
    if !is_name {
        return Err(ApiError::invalid(format!(
            "invalid name: expected at most {NAME_BYTES_MAX} lower-case letters, digits, '-', '_' and '.', beginning with a letter or digit"
        )));
    }
    let format = Format::from_str_name(&format.to_uppercase()).ok_or_else(|| {
        ApiError::invalid("invalid format: expected slack, json, text, alertmanager or heartbeat")
    })?;
    Ok(Receiver {
        name,
        format: format.into(),
        url: parse_url(url.trim())?.into(),
        ..Receiver::default()
    })
}

fn parse_url(text: &str) -> Result<Url, ApiError> {
    let why = match Url::parse(text) {
        _ if text.is_empty() => "it is empty".to_owned(),
        _ if text.len() > URL_BYTES_MAX => format!("it has more than {URL_BYTES_MAX} bytes"),
        _ if text.contains(|it: char| !it.is_ascii_graphic()) => {
            "it contains a second line, a space, or a character outside ASCII".to_owned()
        }
        Ok(url) if ["http", "https"].contains(&url.scheme()) => return Ok(url),
        Ok(_) | Err(url::ParseError::RelativeUrlWithoutBase) => {
            "it must begin with http:// or https://".to_owned()
        }
        Err(error) if text.contains('@') => {
            format!("{error}; write # as %23 and / as %2F in a password")
        }
        Err(error) => error.to_string(),
    };
    Err(ApiError::invalid(format!("invalid URL: {why}")))
}

pub(super) fn to_json(receiver: Receiver) -> wire::Receiver {
    wire::Receiver {
        format: receiver.format().as_str_name().to_lowercase(),
        host: Url::parse(&receiver.url)
            .ok()
            .and_then(|url| url.host_str().map(str::to_owned))
            .unwrap_or_default(),
        open_alerts: receiver.ledger.map_or(0, |ledger| ledger.alerts.len() as u64),
        name: receiver.name,
        error: receiver.error,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_refusal_names_its_cause_and_no_text_has_the_url() {
        for (name, format, url, expected) in [
            ("ops", "slack", " https://a:TOKEN@chat.example/TOKEN\r\n", "chat.example"),
            ("Ops", "slack", "https://chat.example/TOKEN", "invalid name"),
            ("..", "slack", "https://chat.example/TOKEN", "invalid name"),
            ("ops", "mail", "https://chat.example/TOKEN", "invalid format"),
            ("ops", "text", "\n", "empty"),
            ("ops", "text", "chat.example/TOKEN", "must begin with"),
            ("ops", "text", "file:///TOKEN", "must begin with"),
            ("ops", "text", "http://a/TOKEN\nhttp://b", "second line"),
            ("ops", "text", "http://a:TOKEN", "port"),
        ] {
            let request =
                wire::ReceiverRequest { name: name.into(), format: format.into(), url: url.into() };
            let answer = format!("{:?}", from_json(request).map(to_json));
            assert!(answer.contains(expected) && !answer.contains("TOKEN"), "{answer}");
        }
    }
}
