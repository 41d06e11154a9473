//! Sends one request to a receiver.

use std::error::Error;
use std::time::{Duration, SystemTime};

use reqwest::header::{CONTENT_TYPE, RETRY_AFTER};
use reqwest::{Response, StatusCode, Url};
use serde_json::Value;
use swarm_base::log::shown;
use swarm_proto::alerts::Receiver;
use swarm_proto::alerts::receiver::Format;

use crate::format::{self, Body, Origin};
use crate::pause;

/// Less than the time between two reports, so that a receiver which hangs delays no report.
const ANSWER_MAX: Duration = Duration::from_secs(10);
/// The body of a refusal says no more than why, and for how long.
const REFUSAL_BYTES_MAX: usize = 16 << 10;
const REFUSAL_MAX: Duration = Duration::from_secs(2);
const DESCRIPTION_CHARS_MAX: usize = 100;
const ALERTMANAGER_PATH: &str = "/api/v2/alerts";

/// Why a receiver has not accepted a request. Viewers and the other receivers see these texts, so they quote no answer.
#[derive(Debug, thiserror::Error)]
#[expect(missing_docs, reason = "the messages describe the variants")]
pub enum DeliveryError {
    #[error("the receiver has not answered within {} s", ANSWER_MAX.as_secs())]
    Timeout,
    #[error("the receiver answered with the status {status}")]
    Refused { status: StatusCode, retry_after: Option<Duration>, description: String },
    #[error("the request to the receiver failed: {0}")]
    Failed(String),
}

impl DeliveryError {
    /// For the admin who has asked for a test. A second line has the receiver's own words.
    pub fn with_description(&self) -> String {
        match self {
            Self::Refused { description, .. } if !description.is_empty() => {
                format!("{self}\nIt said: {description}")
            }
            _ => self.to_string(),
        }
    }
}

/// Sends a message that says that it is a test.
pub async fn send_test(receiver: &Receiver, origin: &Origin) -> Result<(), DeliveryError> {
    send(receiver, format::test(receiver.format(), &origin.known_to(receiver))).await
}

pub(crate) async fn send(receiver: &Receiver, mut body: Body) -> Result<(), DeliveryError> {
    let mut url = Url::parse(&receiver.url).map_err(failed)?;
    address(receiver.format(), &mut url, &mut body);
    let client = swarm_web_client::client_for(&url).map_err(failed)?;
    let request = match body {
        Body::None => client.get(url),
        Body::Text(text, headers) => {
            let request = client.post(url).header(CONTENT_TYPE, "text/plain; charset=utf-8");
            // A header accepts other text than ASCII only as bytes, and the swarm's name may be such text.
            let headers = headers.into_iter().map(|(name, value)| (name, value.into_bytes()));
            headers.fold(request, |request, (name, value)| request.header(name, value)).body(text)
        }
        Body::Json(json) => {
            client.post(url).header(CONTENT_TYPE, "application/json").body(json.to_string())
        }
    };
    let answer = tokio::time::timeout(ANSWER_MAX, request.send())
        .await
        .map_err(|_| DeliveryError::Timeout)?;
    let answer = answer.map_err(|error| failed(error.without_url()))?;
    if answer.status().is_success() {
        Ok(())
    } else {
        Err(refusal(receiver.format(), answer).await)
    }
}

/// Completes the URL that the user has given.
fn address(format: Format, url: &mut Url, body: &mut Body) {
    match (format, body) {
        (Format::Alertmanager, _) => {
            let base = url.path().trim_end_matches('/').trim_end_matches(ALERTMANAGER_PATH);
            url.set_path(&format!("{base}{ALERTMANAGER_PATH}"));
        }
        // Otherwise Discord accepts a message before it knows whether it can store it.
        (Format::Discord, _) if url.query_pairs().all(|(name, _)| name != "wait") => {
            url.query_pairs_mut().append_pair("wait", "true");
        }
        // Telegram takes its parameters, such as `chat_id`, in one of several ways.
        (Format::Telegram, Body::Json(Value::Object(fields))) => {
            for (name, value) in url.query_pairs() {
                fields.entry(name).or_insert(value.into());
            }
            url.set_query(None);
        }
        _ => {}
    }
}

async fn refusal(format: Format, mut answer: Response) -> DeliveryError {
    let mut bytes = Vec::new();
    let reading = async {
        while bytes.len() < REFUSAL_BYTES_MAX
            && let Ok(Some(chunk)) = answer.chunk().await
        {
            bytes.extend_from_slice(&chunk);
        }
    };
    let _ = tokio::time::timeout(REFUSAL_MAX, reading).await;
    let body: Value = serde_json::from_slice(&bytes).unwrap_or_default();
    let header = answer.headers().get(RETRY_AFTER).and_then(|it| it.to_str().ok());
    DeliveryError::Refused {
        status: answer.status(),
        retry_after: pause::asked(header.unwrap_or_default(), &body, SystemTime::now()),
        description: description(format, answer.url(), &body),
    }
}

/// Only for Telegram, which answers 400 for all mistakes. A server in between may quote the bot's token.
fn description(format: Format, url: &Url, body: &Value) -> String {
    let text = body["description"].as_str().filter(|_| format == Format::Telegram);
    let bot = url.path().rsplit('/').nth(1).unwrap_or_default();
    let secret = bot.rsplit(':').next().unwrap_or(bot).trim_start_matches("bot");
    let text = text.filter(|it| secret.is_empty() || !it.contains(secret));
    shown(text.unwrap_or_default(), DESCRIPTION_CHARS_MAX)
}

/// The innermost cause is the one that says what to repair.
fn failed(error: impl Error) -> DeliveryError {
    let causes = std::iter::successors(Some(&error as &dyn Error), |cause| (*cause).source());
    DeliveryError::Failed(swarm_proto::report::shortened(
        &causes.last().map_or_default(ToString::to_string),
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_test_quotes_the_receiver_and_never_its_token() {
        let url = Url::parse("https://t.example/bot12:TOKEN/sendMessage").expect("a URL");
        for (said, quote) in
            [("chat not\nfound", "\nIt said: chat not?found"), ("no 12%3ATOKEN", "")]
        {
            let body = serde_json::json!({ "description": said });
            let error = DeliveryError::Refused {
                status: StatusCode::BAD_REQUEST,
                retry_after: None,
                description: description(Format::Telegram, &url, &body),
            };
            assert_eq!(error.to_string(), "the receiver answered with the status 400 Bad Request");
            assert_eq!(error.with_description(), format!("{error}{quote}"));
        }
    }

    #[tokio::test]
    async fn a_title_may_have_other_text_than_ascii() {
        use std::io::{BufRead as _, BufReader, Write as _};

        let listener = std::net::TcpListener::bind("127.0.0.1:0").expect("a port");
        let url = format!("http://{}/topic", listener.local_addr().expect("an address"));
        let server = std::thread::spawn(move || {
            let (mut stream, _) = listener.accept().expect("a connection");
            let lines = BufReader::new(&stream).lines().map_while(Result::ok);
            let head = Vec::from_iter(lines.take_while(|line| !line.is_empty()));
            stream.write_all(b"HTTP/1.1 204 No Content\r\n\r\n").expect("an answer");
            head
        });
        let body = Body::Text(String::new(), vec![("X-Title", "Test: Zürich".to_owned())]);
        send(&Receiver { url, ..Receiver::default() }, body).await.expect("a delivery");
        let head = server.join().expect("the request");
        assert!(head.iter().any(|line| line == "x-title: Test: Zürich"), "{head:?}");
    }
}
