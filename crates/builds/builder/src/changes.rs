//! `--change`: the Dockerfile instructions that `docker import` and `docker commit` take.

use bollard_stubs::models::ImageConfig;
use serde_json::{Value, json};
use swarm_base::error::{Error, Result};
use swarm_image::CONFIG_BYTES_MAX;

/// Applies instructions to a config.
pub fn apply_changes(config: ImageConfig, changes: &[String]) -> Result<ImageConfig> {
    let fields = json!(config).as_object().cloned().unwrap_or_default();
    let changed =
        swarm_dockerfile::change(fields, changes).map_err(|it| Error::invalid(it.message))?;
    let changed = Value::from(changed);
    if changed.to_string().len() > CONFIG_BYTES_MAX {
        return Err(Error::invalid("the values of the changes are too long"));
    }
    serde_json::from_value(changed).map_err(|error| Error::invalid(error.to_string()))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(changes: &[&str], expect: &str) {
        let changes: Vec<String> = changes.iter().map(|c| (*c).to_owned()).collect();
        let got = match apply_changes(ImageConfig::default(), &changes) {
            Ok(config) => serde_json::to_string(&config).expect("JSON"),
            Err(error) => error.to_string(),
        };
        assert_eq!(got, expect, "{changes:?}");
    }

    #[test]
    fn instructions_change_the_config() {
        check(&[r#"CMD ["a","b c"]"#], r#"{"Cmd":["a","b c"]}"#);
        check(&["cmd echo hi"], r#"{"Cmd":["/bin/sh","-c","echo hi"]}"#);
        check(&[r#"ENTRYPOINT ["/x"]"#], r#"{"Entrypoint":["/x"]}"#);
        check(&["ENV A=1 B='two words'", "ENV A 3 4"], r#"{"Env":["A=3 4","B=two words"]}"#);
        check(&["WORKDIR /a", "WORKDIR b"], r#"{"WorkingDir":"/a/b"}"#);
        check(&["USER 1:2", "STOPSIGNAL SIGINT"], r#"{"User":"1:2","StopSignal":"SIGINT"}"#);
        check(&["EXPOSE 80"], r#"{"ExposedPorts":{"80/tcp":{}}}"#);
        check(&["VOLUME [\"/data\"]"], r#"{"Volumes":{"/data":{}}}"#);
        check(
            &["HEALTHCHECK --interval=0m2.0s --retries=4 CMD test -e /x"],
            r#"{"Healthcheck":{"Test":["CMD-SHELL","test -e /x"],"Interval":2000000000,"Retries":4}}"#,
        );
        check(&[r#"HEALTHCHECK CMD ["a","b"]"#], r#"{"Healthcheck":{"Test":["CMD","a","b"]}}"#);
        check(&["ENV A=1", "ENV A=$A:2 B=$A", "USER $B"], r#"{"User":"1","Env":["A=1:2","B=1"]}"#);
        check(
            &["ONBUILD RUN make", "WORKDIR /a/../b/"],
            r#"{"WorkingDir":"/b","OnBuild":["RUN make"]}"#,
        );
        check(&["HEALTHCHECK NONE"], r#"{"Healthcheck":{"Test":["NONE"]}}"#);
        check(&["LABEL \"a b\"=c"], r#"{"Labels":{"a b":"c"}}"#);
    }

    #[test]
    fn invalid_instructions_are_refused() {
        check(&["RUN rm"], "RUN is not a valid change command");
        check(&["EXPOSE http"], "invalid containerPort: http");
        check(&["HEALTHCHECK --every=1s CMD x"], "unknown flag: --every");
        check(&["HEALTHCHECK --interval=x CMD x"], "invalid value for --interval: \"x\"");
        check(&["HEALTHCHECK RUN x"], "unknown type \"RUN\" in HEALTHCHECK (try CMD)");
        check(&["ONBUILD FROM x"], "FROM isn't allowed as an ONBUILD trigger");
        check(&["EXPOSE 9-8"], "invalid containerPort: 9-8");
        check(&["USER"], "USER requires at least one argument");
        check(&["ENV A"], "ENV must have two arguments");
    }
}
