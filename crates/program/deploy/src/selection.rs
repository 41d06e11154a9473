//! The part of a stack that `swarm deploy SERVICE` deploys.

use std::collections::BTreeSet;

use anyhow::bail;

use crate::stack::Stack;

/// Leaves only the named services, with their dependencies if `has_dependencies`, and the builds that these run.
pub(crate) fn narrow(
    stack: &mut Stack,
    keys: &[String],
    has_dependencies: bool,
) -> anyhow::Result<()> {
    if keys.is_empty() {
        return Ok(());
    }
    let mut chosen = BTreeSet::new();
    let mut open = keys.to_vec();
    while let Some(key) = open.pop() {
        let Some(service) = stack.services.iter().find(|service| service.key == key) else {
            let known = Vec::from_iter(stack.services.iter().map(|service| service.key.as_str()))
                .join(", ");
            bail!("nothing was changed: the project has no service {key}; it has {known}");
        };
        if chosen.insert(key) && has_dependencies {
            open.extend(service.after.iter().cloned());
        }
    }
    stack.services.retain(|service| chosen.contains(&service.key));
    let services = &stack.services;
    stack
        .builds
        .retain(|_, image| services.iter().any(|service| service.definition.image() == image));
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::project;
    use crate::stack::Service;

    fn narrowed(keys: &[&str], has_dependencies: bool) -> anyhow::Result<String> {
        let service = |key: &str, image: &str, after: &[&str]| Service {
            key: key.to_owned(),
            definition: project::Service { image: Some(image.to_owned()), ..Default::default() },
            after: after.iter().map(|key| (*key).to_owned()).collect(),
            ..Service::default()
        };
        let services = vec![
            service("db", "postgres", &[]),
            service("migrate", "shop_web", &["db"]),
            service("web", "shop_web", &["migrate"]),
        ];
        let builds = [("web".to_owned(), "shop_web".to_owned())].into();
        let mut stack = Stack { services, builds, ..Stack::default() };
        narrow(
            &mut stack,
            &Vec::from_iter(keys.iter().map(|key| (*key).to_owned())),
            has_dependencies,
        )?;
        let keys =
            Vec::from_iter(stack.services.iter().map(|service| service.key.as_str())).join(" ");
        Ok(format!("{keys}, {} built", stack.builds.len()))
    }

    #[test]
    fn a_service_comes_with_its_dependencies_and_its_build() {
        for (keys, has_dependencies, expected) in [
            (&[][..], true, "db migrate web, 1 built"),
            (&["web"], true, "db migrate web, 1 built"),
            (&["web"], false, "web, 1 built"),
            (&["migrate"], true, "db migrate, 1 built"),
            (&["db", "db"], true, "db, 0 built"),
        ] {
            assert_eq!(narrowed(keys, has_dependencies).expect("known services"), expected);
        }
        assert!(
            narrowed(&["wbe"], true)
                .is_err_and(|error| error.to_string().contains("no service wbe"))
        );
    }
}
