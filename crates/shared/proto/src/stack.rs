//! Stacks, which exist only in the names and labels of their objects.

use std::collections::HashMap;

/// The label with which `docker stack deploy` marks its objects.
pub const STACK_LABEL: &str = "com.docker.stack.namespace";
/// That label, and the one that Compose gives to the objects of a project.
pub const PROJECT_LABELS: [&str; 2] = [STACK_LABEL, "com.docker.compose.project"];

/// The stack whose deployers would own an object: `shop` for `shop_web`, unless the object has another stack's label.
pub fn owner<'a>(name: &'a str, label: Option<&str>) -> Option<&'a str> {
    let (stack, _) = name.split_once('_')?;
    label.is_none_or(|label| label == stack).then_some(stack)
}

/// Whether a name begins with that of a stack and `_`.
pub fn is_within(name: &str, stack: &str) -> bool {
    name.strip_prefix(stack).is_some_and(|rest| rest.starts_with('_'))
}

/// The stack or project of an object, if all its names look like another stack's, as those of `shop_eu` do to `shop`.
pub fn nested<'a>(name: &str, labels: &'a HashMap<String, String>) -> Option<&'a String> {
    let mut stacks = PROJECT_LABELS.iter().filter_map(|key| labels.get(*key));
    stacks.find(|stack| stack.contains('_') && is_within(name, stack))
}
