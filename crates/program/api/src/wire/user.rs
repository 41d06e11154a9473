//! Users, which Docker's API lacks.

use super::{keep, omit};

wire! {
    struct User {
        "Name" "keep" name: String,
        "Role" "keep" role: String,
        "Grant" "omit" grant: Grant,
        "Address" "keep" address: String,
        "ExpiresAt" "keep" expires_at: String,
        "State" "omit" state: String,
    }
    struct Grant {
        "Stacks" "omit" stacks: Vec<String>,
        "Networks" "omit" networks: Vec<String>,
        "Ports" "omit" ports: Vec<String>,
        "Images" "omit" images: Vec<String>,
        "Domains" "omit" domains: Vec<String>,
    }
    /// The body of a request that adds, updates or renews a user. Each takes the fields that concern it.
    struct UserRequest {
        "Name" "omit" name: String,
        "Role" "omit" role: String,
        "Grant" "omit" grant: Grant,
        "Address" "omit" address: String,
        "ExpirySeconds" "omit" expiry_seconds: u64,
        "SigningRequest" "keep" signing_request: String,
    }
    struct Credentials {
        "User" "keep" user: User,
        "Certificate" "keep" certificate: String,
        "TrustRoot" "keep" trust_root: String,
    }
}
