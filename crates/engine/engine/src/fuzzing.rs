//! Fuzz targets for the files of plugins.

/// A property that must hold for any input; panics if it does not.
pub type Target = fn(&[u8]);

/// The targets by name.
pub const TARGETS: &[(&str, Target)] = &[("plugin_files", plugin_files)];

/// A plugin's config and spec file parse or are refused, and so does the first line as a setting for the rest.
fn plugin_files(data: &[u8]) {
    use crate::plugin::config::Config;
    use crate::plugin::discovery::parse_spec;
    use crate::plugin::settings::Settings;
    let _ = (parse_spec(data, false), parse_spec(data, true));
    let text = String::from_utf8_lossy(data);
    let (setting, config) = text.split_once('\n').unwrap_or(("", &text));
    if let Ok(config) = Config::parse(config.as_bytes()) {
        let stored = serde_json::to_vec(&config).expect("a config");
        assert_eq!(serde_json::from_slice::<Config>(&stored).ok().as_ref(), Some(&config));
        let _ = Settings::of(&config).set(&config, setting);
    }
}

#[cfg(test)]
#[path = "../../../../tests/fuzz/replay.rs"]
mod replay;
