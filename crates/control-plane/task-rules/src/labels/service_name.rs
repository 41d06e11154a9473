//! How a label of one service names another service.

/// The limit for the names of services.
const NAME_BYTES_MAX: usize = 63;

/// The full names that `name` may stand for, in lower case; the first that exists counts. `None` if it is malformed.
///
/// In a stack, a name without `_` never means a service outside: the stack's own may not have been created yet.
pub fn full_names(name: &str, stack: Option<&str>) -> Option<Vec<String>> {
    let absolute = name.strip_prefix('/');
    let names = match (absolute, stack) {
        (Some(name), _) => vec![name.to_owned()],
        (None, None) => vec![name.to_owned()],
        (None, Some(stack)) if name.contains('_') => {
            vec![format!("{stack}_{name}"), name.to_owned()]
        }
        (None, Some(stack)) => vec![format!("{stack}_{name}")],
    };
    is_name(absolute.unwrap_or(name)).then(|| names.iter().map(|it| it.to_lowercase()).collect())
}

fn is_name(name: &str) -> bool {
    (1..=NAME_BYTES_MAX).contains(&name.len())
        && name.chars().all(|c| c.is_ascii_alphanumeric() || matches!(c, '-' | '_'))
}
