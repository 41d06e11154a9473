//! Users, which Docker's API lacks.

use super::{keep, omit};

wire! {
    struct User {
        "Name" "keep" name: String,
        "Role" "keep" role: String,
        "Address" "keep" address: String,
        "ExpiresAt" "keep" expires_at: String,
        "State" "omit" state: String,
    }
    /// The body of a request that adds or renews a user. A renewal takes neither a name nor a role.
    struct UserRequest {
        "Name" "omit" name: String,
        "Role" "omit" role: String,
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
