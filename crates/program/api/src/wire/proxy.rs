//! The settings of the HTTP proxy, which Docker's API lacks.

use super::keep;

wire! {
    struct ProxyRequest {
        "AcceptTerms" "keep" accepts_terms: bool,
        "ACMEDirectory" "keep" acme_directory: String,
        "ACMECA" "keep" acme_ca: String,
        "TrustedProxies" "keep" trusted_proxies: Vec<String>,
        "Constraints" "keep" constraints: Vec<String>,
    }
}

wire! {
    struct ProxyRetryRequest {
        "Hosts" "keep" hosts: Vec<String>,
    }
}

wire! {
    struct ProxyKeysRequest {
        "Hosts" "keep" hosts: Vec<String>,
        "AllHosts" "keep" all_hosts: bool,
        "Account" "keep" account: bool,
    }
}
