//! The options of `--cache-from` and `--cache-to`.

use std::collections::HashMap;

use bollard_buildkit_proto::moby::buildkit::v1::{CacheOptionsEntry, SolveRequest};
use swarm_base::error::{Error, Result};
use swarm_builder::{CacheExport, CacheOptions, InlineCache};
use swarm_image::Reference;

use crate::unsupported;

/// These options choose among BuildKit's formats, or repeat a setting of the daemon. They can't change a result.
const WITHOUT_EFFECT: [&str; 6] = [
    "compression",
    "compression-level",
    "force-compression",
    "image-manifest",
    "oci-mediatypes",
    "registry.insecure",
];

/// The caches of a job.
#[derive(Debug, Clone, Default)]
pub(super) struct Caches {
    pub(super) options: CacheOptions,
    /// Names the caches that the build does without.
    pub(super) warnings: Vec<String>,
}

/// A cache that is not read only makes the build slower. One that is not written would be missed, so it is refused.
pub(super) fn parse(request: &SolveRequest) -> Result<Caches> {
    let mut caches = Caches::default();
    let given = request.cache.clone().unwrap_or_default();
    for CacheOptionsEntry { r#type: kind, attrs } in given.imports {
        if kind == "registry" {
            caches.options.imports.push(name(&attrs)?.to_owned());
        } else {
            caches.warnings.push(format!(
                "WARNING: {}",
                unsupported(format_args!("--cache-from type={kind}"))
            ));
        }
    }
    for CacheOptionsEntry { r#type: kind, attrs } in given.exports {
        match kind.as_str() {
            "inline" => caches.options.inline = InlineCache::Requested,
            "registry" => caches.options.exports.push(registry_export(&attrs)?),
            _ => {
                let refusal = unsupported(format_args!("--cache-to type={kind}"));
                if !ignores_errors(&attrs)? {
                    return Err(refusal);
                }
                caches.warnings.push(format!("WARNING: {refusal}"));
            }
        }
    }
    Ok(caches)
}

fn registry_export(attributes: &HashMap<String, String>) -> Result<CacheExport> {
    for (key, value) in attributes {
        let is_known = ["ref", "mode", "ignore-error"].contains(&key.as_str());
        if !is_known && !WITHOUT_EFFECT.contains(&key.as_str()) {
            return Err(unsupported(format_args!("the cache option {key}={value}")));
        }
    }
    let name = Reference::parse(name(attributes)?)?.or_latest();
    if name.digest().is_some() {
        return Err(Error::invalid("the ref of --cache-to cannot contain a digest"));
    }
    let has_all_stages = match attributes.get("mode").map_or("", String::as_str) {
        "" | "min" => false,
        "max" => true,
        mode => return Err(Error::invalid(format!("invalid cache mode {mode:?}: use min or max"))),
    };
    Ok(CacheExport { name, has_all_stages, ignores_errors: ignores_errors(attributes)? })
}

fn name(attributes: &HashMap<String, String>) -> Result<&str> {
    let name = attributes.get("ref").map(String::as_str).filter(|name| !name.is_empty());
    name.ok_or_else(|| Error::invalid("a registry cache requires ref"))
}

fn ignores_errors(attributes: &HashMap<String, String>) -> Result<bool> {
    let Some(text) = attributes.get("ignore-error") else { return Ok(false) };
    swarm_base::boolean(text)
        .ok_or_else(|| Error::invalid(format!("non-bool value specified for ignore-error: {text}")))
}

#[cfg(test)]
mod tests {
    use bollard_buildkit_proto::moby::buildkit::v1;

    use super::*;

    /// Each cache is its type, and its attributes after commas.
    fn check(imports: &[&str], exports: &[&str]) -> Result<Caches> {
        let cache = v1::CacheOptions {
            imports: imports.iter().copied().map(entry).collect(),
            exports: exports.iter().copied().map(entry).collect(),
            ..v1::CacheOptions::default()
        };
        parse(&SolveRequest { cache: Some(cache), ..SolveRequest::default() })
    }

    fn entry(text: &str) -> CacheOptionsEntry {
        let mut parts = text.split(',');
        let r#type = parts.next().unwrap().to_owned();
        let attrs = parts.map(|part| part.split_once('=').unwrap());
        CacheOptionsEntry {
            r#type,
            attrs: attrs.map(|(key, value)| (key.into(), value.into())).collect(),
        }
    }

    #[test]
    fn registries_and_inline_caches_are_used_and_others_are_named() {
        let exports =
            ["inline", "registry,ref=b,mode=max,image-manifest=true", "gha,ignore-error=true"];
        let Caches { options, warnings } = check(&["registry,ref=a", "s3"], &exports).unwrap();
        let name = Reference::parse("b:latest").unwrap();
        let export = CacheExport { name, has_all_stages: true, ignores_errors: false };
        assert_eq!(options.imports, ["a"]);
        assert_eq!(options.inline, InlineCache::Requested);
        assert_eq!(options.exports, [export]);
        assert!(warnings[0].contains("--cache-from type=s3") && warnings[1].contains("type=gha"));
    }

    #[test]
    fn a_cache_that_can_not_be_written_is_refused() {
        for (export, expect) in [
            ("local,dest=a", "--cache-to type=local is not supported"),
            ("registry", "requires ref"),
            ("registry,ref=A", "must be lowercase"),
            ("registry,ref=a,mode=all", "use min or max"),
            ("registry,ref=a,ignore-error=maybe", "non-bool value"),
            ("registry,ref=a,mod=max", "the cache option mod=max"),
        ] {
            let error = check(&[], &[export]).unwrap_err().to_string();
            assert!(error.contains(expect), "{error}");
        }
    }
}
