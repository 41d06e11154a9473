//! The leader's part of the HTTP proxy: routes, certificates, and what the proxies report.
//!
//! | modules | what they do |
//! |---|---|
//! | `service`, `settings`, `records` | define the proxy's service, and what the store has for it |
//! | `admission` | checks a service's labels before they are stored |
//! | `routes`, `report` | derive from the tables what the proxies get, and what operators see |
//! | `options`, `passwords` | derive the options of each route, and read the secrets with users |
//! | `certificates`, `shelf`, `trust` | decide which certificate a host serves |
//! | `schedule`, `quota` | decide when a name's certificate is ordered |
//! | `renewer`, `upkeep`, `attempt`, `acme` | carry that out |
//! | `probe`, `commands` | give reasons to order earlier: a name has moved, or an admin asks |
//! | `traffic`, `health` | add up the proxies' reports, and find the routes that fail their visitors |
//! | `trial` | decides whether an update fails too many requests |
//! | `verdict` | records in a stack's latest release whether its sites work |
//!
//! An order is counted in the store before it is placed, and its key is stored before it is finalized. So no crash or
//! change of the leader loses a certificate, or exceeds the limit on orders.

mod acme;
pub mod admission;
mod attempt;
mod certificates;
pub mod commands;
mod health;
mod options;
mod passwords;
mod probe;
mod quota;
mod records;
pub mod renewer;
pub mod report;
pub mod routes;
mod schedule;
pub mod service;
pub mod settings;
mod shelf;
mod time;
pub mod traffic;
mod trial;
mod trust;
mod upkeep;
pub mod verdict;
