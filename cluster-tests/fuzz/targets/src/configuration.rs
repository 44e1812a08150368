//! A member's configuration file.

use coffer_node::config::Config;

/// A configuration that is accepted is read back the same from how it is shown.
pub fn configuration(data: &[u8]) {
    let Ok(text) = std::str::from_utf8(data) else { return };
    if let Ok(config) = Config::from_text(text) {
        let shown = config.to_toml();
        let again = Config::from_text(&shown).expect("what is shown can be read");
        assert_eq!(shown, again.to_toml(), "it is shown as it was read");
    }
}
