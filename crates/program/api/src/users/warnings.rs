//! The warnings of `docker info` about users who have lost their access through a change of the swarm, or have too much.

use swarm_access::users::State;

use super::handlers::all;
use crate::error::ApiError;
use crate::state::ApiState;

/// The largest number of users that a warning names.
const NAMED_MAX: usize = 10;

/// What has happened to the users in a state, and what helps.
const WARNINGS: [(State, &str, &str); 3] = [
    (
        State::Rotating,
        "The rotation of the root CA will end the credentials of these users",
        "Issue new ones with \"swarm user renew --all\".",
    ),
    (
        State::Rotated,
        "A rotation of the root CA has ended the credentials of these users",
        "Issue new ones with \"swarm user renew --all\".",
    ),
    (
        State::Suspended,
        "The swarm was restored or forced anew, so these users are suspended",
        "Remove those who must stay out with \"swarm user rm\", and then run \"swarm user resume --all\".",
    ),
];

pub(crate) async fn warnings(state: &ApiState) -> Result<Vec<String>, ApiError> {
    let users = all(state).await?;
    let warnings = WARNINGS.into_iter().filter_map(|(state, problem, remedy)| {
        let affected = users.iter().filter(|user| user.state == state.as_str());
        let mut names: Vec<&str> = affected.map(|user| user.name.as_str()).collect();
        if names.len() > NAMED_MAX {
            names.splice(NAMED_MAX.., ["and others"]);
        }
        let names = names.join(", ");
        (!names.is_empty()).then(|| format!("WARNING: {problem}: {names}.\n         {remedy}"))
    });
    let mut warnings: Vec<String> = warnings.collect();
    warnings.extend(super::nesting::warnings(state, &users).await);
    Ok(warnings)
}
