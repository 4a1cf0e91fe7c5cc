//! Checks the examples and default values in docs/src/admin/identity-providers.md.

use identity::ProviderConfig;

const PAGE: &str = include_str!("../../../../docs/src/admin/identity-providers.md");
const SIGN_ON: &str = include_str!("../../../../docs/src/admin/sign-on.md");

#[derive(serde::Deserialize)]
#[serde(deny_unknown_fields)]
struct File {
    identity_provider: ProviderConfig,
}

#[test]
fn toml_examples_are_valid() {
    let blocks = [PAGE, SIGN_ON]
        .into_iter()
        .flat_map(|page| page.split("```toml\n").skip(1));
    let blocks: Vec<&str> = blocks
        .map(|rest| rest.split("```").next().unwrap())
        .collect();
    assert!(blocks.len() >= 4, "{} examples", blocks.len());
    for block in blocks {
        let file: File = toml::from_str(block).unwrap_or_else(|error| panic!("{error}\n{block}"));
        file.identity_provider.validate().unwrap();
    }
}

#[test]
fn minimum_ids_match_the_defaults() {
    for id in [identity::limits::UID_MIN, identity::limits::GID_MIN] {
        assert!(PAGE.contains(&format!("_min = {id} ")), "{id}");
    }
}
