//! Tests of image references and image rules.

use super::*;

const DIGEST_HEX: &str = "6c62d9a8f73604cab8ab32d3a1c7a1b6ba09a3ef0b9a1a2b8ee5f24ac5a6f7c1";

#[test]
fn equivalent_references_normalize_to_one_form() {
    let digest = format!("@sha256:{DIGEST_HEX}");
    for (references, normalized) in [
        (
            &[
                "busybox",
                "busybox:latest",
                "library/busybox",
                "docker.io/busybox",
                "docker.io/library/busybox:latest",
                "DOCKER.io/busybox",
                "docker.io:443/busybox",
                "docker.io:0443/library/busybox",
                "index.docker.io/busybox",
                "Index.Docker.io/library/busybox",
                "registry-1.docker.io/library/busybox",
            ][..],
            "docker.io/library/busybox:latest",
        ),
        (
            &["evil/x:1", "index.docker.io/evil/x:1", "docker.io/evil/x:1"],
            "docker.io/evil/x:1",
        ),
        (
            &["quay.io/bio/bwa:0.7", "QUAY.IO:443/bio/bwa:0.7"],
            "quay.io/bio/bwa:0.7",
        ),
        (&["localhost/a", "LOCALHOST/a:latest"], "localhost/a:latest"),
        (
            &["reg:5000/a/b__c/d--e.f", "REG:05000/a/b__c/d--e.f"],
            "reg:5000/a/b__c/d--e.f:latest",
        ),
        (&["reg:443/a"], "reg:443/a:latest"),
        (&["[::1]:5000/a", "[0:0::1]:5000/a"], "[::1]:5000/a:latest"),
        // A short id is a valid name; the engine receives the normalized form.
        (&["6c62d9a8f736"], "docker.io/library/6c62d9a8f736:latest"),
        (&["a:Tag_1.0-x"], "docker.io/library/a:Tag_1.0-x"),
    ] {
        for reference in references {
            let actual = Reference::parse(reference).map(|actual| actual.to_string());
            assert_eq!(actual.as_deref(), Ok(normalized), "{reference}");
        }
    }
    for name in ["a", "a:tag", "docker.io/library/a:other"] {
        let actual = normalize(&format!("{name}{digest}"));
        assert_eq!(actual, format!("docker.io/library/a{digest}"), "{name}");
    }
}

#[test]
fn ids_and_malformed_references_are_rejected() {
    let (id, short) = (
        format!("sha256:{DIGEST_HEX}"),
        format!("a@sha256:{}", &DIGEST_HEX[..12]),
    );
    let long = format!("sha512:{DIGEST_HEX}{DIGEST_HEX}");
    let upper = format!("a@sha256:{}", DIGEST_HEX.to_uppercase());
    for text in [
        DIGEST_HEX,
        &id,
        &long,
        &short,
        &upper,
        "",
        "/",
        "a/",
        "/a",
        "a//b",
        "a:",
        "a:b:c",
        "a@",
        "@a",
        "a@sha256:ab",
        "UPPER",
        "a/Upper",
        "EVIL/x",
        "Evil/x",
        "a b",
        "a_",
        "-a",
        "a..b",
        "a___b",
        "a/./b",
        "../a",
        "quay.io./a",
        "quay..io/a",
        "-quay.io/a",
        "quay.io:/a",
        "quay.io:99999/a",
        "quay.io:5000:1/a",
        "[::1/a",
        "[x]:1/a",
        "docker.io/",
        "docker.io",
        "a:.b",
        "a\0",
        "a\n",
        "https://quay.io/a",
        "user@quay.io/a",
        "é",
    ] {
        // `docker.io` alone is a repository on Docker Hub.
        let expected = text == "docker.io";
        assert_eq!(Reference::parse(text).is_ok(), expected, "{text:?}");
    }
    let (tag, path) = ("t".repeat(129), "p".repeat(256));
    assert!(Reference::parse(&format!("a:{tag}")).is_err());
    assert!(Reference::parse(&path).is_err());
}

#[test]
fn familiar_form_parses_to_the_same_reference() {
    for (text, short) in [
        ("docker.io/library/busybox:latest", "busybox"),
        ("docker.io/library/busybox:1", "busybox:1"),
        ("docker.io/bio/bwa:latest", "bio/bwa"),
        ("quay.io/bio/bwa:0.7", "quay.io/bio/bwa:0.7"),
        ("docker.io/localhost/a:1", "docker.io/localhost/a:1"),
        ("docker.io/a.b/c:1", "docker.io/a.b/c:1"),
        ("docker.io/library/library/a:1", "library/library/a:1"),
        ("", ""),
    ] {
        assert_eq!(familiar(text), short, "{text}");
        assert_eq!(normalize(short), normalize(text), "{text}");
    }
}

#[test]
fn star_matches_any_characters() {
    for (pattern, text, expected) in [
        ("*", "a/b:c", true),
        ("a", "a", true),
        ("a", "ab", false),
        ("a*", "a", true),
        ("*b", "ab", true),
        ("a*c", "abc", true),
        ("a*c", "ac", true),
        ("aa*aa", "aaa", false),
        ("a*b*c", "a-b-b-c", true),
        ("a*b*c", "a-c-b", false),
        ("*@sha256:*", "docker.io/library/a@sha256:ab", true),
        ("*@sha256:*", "docker.io/library/a:1", false),
    ] {
        assert_eq!(glob_matches(pattern, text), expected, "{pattern} {text}");
    }
}

fn rule(allow: bool, pattern: &str) -> ImageRule {
    let pattern = pattern.into();
    ImageRule { allow, pattern }
}

#[test]
fn first_matching_rule_decides_for_every_form_of_a_reference() {
    let rules = JobPolicy {
        image_rules: alloc::vec![
            rule(false, "docker.io/evil/*"),
            rule(false, "docker.io/library/miner"),
            rule(true, "docker.io/*"),
        ],
        ..JobPolicy::default()
    };
    assert_eq!(rules.allows_image("busybox"), Ok(()));
    assert_eq!(rules.allows_image(""), Ok(()));
    for (index, images) in [
        (
            0,
            &[
                "evil/x",
                "index.docker.io/evil/x",
                "DOCKER.IO/evil/x:1",
                "docker.io:443/evil/x",
            ][..],
        ),
        (
            1,
            &[
                "miner",
                "miner:7",
                "docker.io/miner",
                "library/miner:latest",
            ],
        ),
    ] {
        for image in images {
            assert_eq!(
                rules.allows_image(image),
                Err(Some(&rules.image_rules[index])),
                "{image}"
            );
        }
    }
    let id = format!("sha256:{DIGEST_HEX}");
    for image in ["quay.io/x", "EVIL/x", DIGEST_HEX, &id] {
        assert_eq!(rules.allows_image(image), Err(None), "{image}");
    }
    assert_eq!(JobPolicy::default().allows_image("quay.io/x"), Ok(()));
}

#[test]
fn pattern_that_matches_no_image_gets_a_suggestion() {
    for (pattern, suggestion) in [
        ("docker.io/*", None),
        ("*", None),
        ("*@sha256:*", None),
        ("quay.io*/x", None),
        ("reg:5000/a", None),
        ("evil/*", Some("docker.io/evil/*")),
        ("busybox", Some("docker.io/library/busybox")),
        ("index.docker.io/evil/*", Some("docker.io/evil/*")),
        ("Quay.io:443/a:1", Some("quay.io/a:1")),
    ] {
        let suggestion =
            suggestion.map(|suggestion| format!("matches no image: use `{suggestion}`"));
        assert_eq!(
            rule(false, pattern).pattern_error(),
            suggestion,
            "{pattern}"
        );
    }
}
