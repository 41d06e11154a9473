//! A service's routes in the HTTP proxy.

use maud::{Markup, html};
use swarm_status::route_url;

use super::index::Swarm;
use super::parts::{plain, table};

pub(super) fn section(swarm: &Swarm, service: &str) -> Markup {
    let routes = swarm.lists.routes_of(service);
    let rows = html! {
        @for (route, state) in &routes {
            @let traffic = route.traffic.clone().unwrap_or_default();
            tr {
                td { (plain(&route_url(route))) }
                td { (traffic.requests) }
                td { (traffic.errors) }
                td { (format!("{:.1} ms", traffic.mean_latency_ms())) }
                td.text { (plain(&state.to_string())) }
            }
        }
    };
    html! {
        @if !routes.is_empty() {
            section #routes {
                h2 { "Routes" }
                (table(&["Address", "Requests", "Errors", "Mean latency", "State"], &rows))
            }
        }
    }
}
