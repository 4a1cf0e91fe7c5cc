//! Checks the default values on the reference page of `goagent.toml`.
#![allow(clippy::unwrap_used, reason = "tests")]

use super::Config;

const PAGE: &str = include_str!("../../../docs/src/reference/goagent-toml.md");

#[test]
fn reference_page_shows_the_default_values() {
    let blocks = PAGE.split("```toml\n").skip(1);
    let file: String = blocks
        .map(|block| block.split("```").next().unwrap())
        .collect();
    let documented: Config = toml::from_str(&file).unwrap();
    assert_eq!(documented, Config::default());
    // Also in the other direction: every key is on the page.
    let defaults = toml::to_string(&Config::default()).unwrap();
    for key in defaults.lines().filter(|line| line.contains(" = ")) {
        let name = key.split(' ').next().unwrap();
        assert!(file.contains(&format!("\n{name} = ")), "{name} is missing");
    }
}
