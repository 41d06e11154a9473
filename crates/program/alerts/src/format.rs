//! The request that each kind of receiver gets. Nodes and users choose parts of the texts, which must stay text.

use std::time::SystemTime;

use serde_json::{Value, json};
use swarm_base::log::{rfc3339, shown};
use swarm_proto::alerts::OpenAlert;
use swarm_proto::alerts::receiver::Format;
use swarm_status::Severity;

use crate::news::News;

/// Discord takes 2,000 characters, and other chats and push services take more.
const TEXT_BYTES_MAX: usize = 1700;
const NAME_CHARS_MAX: usize = 64;
const TEST: &str = "This is a test of the swarm's alerts.";

/// Who sends a message.
#[derive(Debug, Clone, Default)]
pub struct Origin {
    /// The ID of the swarm.
    pub swarm: String,
    /// The host name of the manager.
    pub manager: String,
}

#[derive(Debug, PartialEq)]
pub(crate) enum Body {
    /// The request is a `GET`.
    None,
    Text(String),
    Json(Value),
}

/// `None` if the receiver needs no request. A heartbeat has no news.
pub(crate) fn news(format: Format, origin: &Origin, news: &News, now: SystemTime) -> Option<Body> {
    match format {
        // Alertmanager forgets an alert unless it is repeated.
        Format::Alertmanager if !(news.open.is_empty() && news.is_empty()) => {
            Some(alertmanager(origin, news, now))
        }
        _ if news.is_empty() => None,
        Format::Alertmanager | Format::Heartbeat => None,
        Format::Json => Some(document(origin, news, false)),
        Format::Text => Some(Body::Text(signed(origin, &text(news)))),
        Format::Slack => Some(slack(&signed(origin, &text(news)))),
    }
}

pub(crate) fn test(format: Format, origin: &Origin) -> Body {
    let text = signed(origin, &format!("{TEST}\n"));
    match format {
        Format::Heartbeat => Body::None,
        Format::Json => document(origin, &News::default(), true),
        Format::Text => Body::Text(text),
        Format::Slack => slack(&text),
        Format::Alertmanager => {
            let alert = OpenAlert { kind: "test".to_owned(), ..OpenAlert::default() };
            Body::Json(
                json!([{ "labels": labels(origin, &alert), "annotations": { "summary": TEST } }]),
            )
        }
    }
}

fn document(origin: &Origin, news: &News, is_test: bool) -> Body {
    let resolved = news.resolved.iter().map(|alert| {
        let OpenAlert { kind, subject, problem, .. } = alert;
        json!({ "Severity": severity(alert), "Kind": kind, "Subject": subject, "Problem": problem })
    });
    Body::Json(json!({
        "Swarm": origin.swarm,
        "Manager": origin.manager,
        "Test": is_test,
        "Firing": news.firing,
        "Resolved": resolved.collect::<Value>(),
    }))
}

/// The whole findings if they fit, and otherwise as many of their first lines as do.
fn text(news: &News) -> String {
    let resolved = news.resolved.iter().map(|it| format!("RESOLVED: {}\n", it.problem));
    let parts: Vec<String> = news.firing.iter().map(ToString::to_string).chain(resolved).collect();
    let whole = parts.join("\n");
    if whole.len() <= TEXT_BYTES_MAX {
        return whole;
    }
    let mut text = String::new();
    for (index, line) in
        parts.iter().filter_map(|part| part.split_inclusive('\n').next()).enumerate()
    {
        if text.len() + line.len() > TEXT_BYTES_MAX {
            text += &format!("... and {} more\n", parts.len() - index);
            break;
        }
        text += line;
    }
    text + "\"swarm status\" has the reasons and the commands.\n"
}

fn signed(Origin { swarm, manager }: &Origin, text: &str) -> String {
    format!("{text}\nSent by manager {} of swarm {swarm}\n", shown(manager, NAME_CHARS_MAX))
}

/// A block of code, in which chats format nothing and notify nobody. Slack reserves three characters even there.
fn slack(text: &str) -> Body {
    let escaped =
        text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;").replace('`', "ˋ");
    Body::Json(json!({ "text": format!("```\n{escaped}```") }))
}

/// An open alert has no times, so that Alertmanager's own clock and `resolve_timeout` apply.
fn alertmanager(origin: &Origin, news: &News, now: SystemTime) -> Body {
    let open = news.open.iter().map(|(alert, finding)| {
        let annotations = json!({ "summary": shown(&finding.problem, TEXT_BYTES_MAX), "description": finding.to_string() });
        json!({ "labels": labels(origin, alert), "annotations": annotations })
    });
    let mut alerts: Vec<Value> = open.collect();
    for alert in &news.resolved {
        alerts.push(json!({ "labels": labels(origin, alert), "annotations": { "summary": alert.problem }, "endsAt": rfc3339(now) }));
    }
    Body::Json(alerts.into())
}

fn labels(origin: &Origin, alert: &OpenAlert) -> Value {
    json!({ "alertname": alert.kind, "subject": alert.subject, "severity": severity(alert), "swarm": origin.swarm })
}

fn severity(alert: &OpenAlert) -> Severity {
    if alert.is_critical { Severity::Critical } else { Severity::Warning }
}
