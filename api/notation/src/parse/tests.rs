//! Tables of valid and invalid values.
#![allow(clippy::unwrap_used, reason = "a panic is how a test fails")]

use super::*;

#[test]
fn durations_accept_units_and_clock_notation() {
    let cases = [
        ("90", 90_000),
        ("0", 0),
        ("1.5", 1_500),
        ("250ms", 250),
        ("30s", 30_000),
        ("1h30m", 5_400_000),
        ("3h 2min", 10_920_000),
        ("1.5h", 5_400_000),
        ("2 days", 172_800_000),
        ("1w", 604_800_000),
        ("2:30:00", 9_000_000),
        ("3:10", 190_000),
        ("1d02:03:04", 93_784_000),
        ("1-02:03:04", 93_784_000),
    ];
    for (text, expected) in cases {
        assert_eq!(millis(text), Ok(expected), "{text}");
    }
    let invalid = [
        "",
        "s",
        "h1",
        "1x",
        "-1",
        "1:60",
        "1:60:00",
        "1:2:3:4",
        "1,5",
        "1e3",
        "1.",
        "1h30m1",
        "99999999999999999999",
        "999999999999999w",
        "1 2",
        "\u{661}s",
    ];
    for text in invalid {
        assert!(millis(text).is_err(), "{text}");
    }
    assert_eq!(seconds("1ms"), Ok(1), "must be rounded up");
    assert!(positive_seconds("0s").is_err());
}

#[test]
fn sizes_are_binary() {
    let cases = [
        ("0", 0),
        ("512", 512),
        ("1k", 1 << 10),
        ("8G", 8 << 30),
        ("8 GiB", 8 << 30),
        ("8GB", 8 << 30),
        ("8192m", 8 << 30),
        ("1.5T", 3 << 39),
        ("0.5K", 512),
    ];
    for (text, expected) in cases {
        assert_eq!(bytes(text), Ok(expected), "{text}");
    }
    for text in [
        "",
        "G",
        "8X",
        "8g8",
        "-1G",
        "1.G",
        ".5G",
        "16777217T",
        "1e9",
        "8 G B",
    ] {
        assert!(bytes(text).is_err(), "{text}");
    }
}

#[test]
fn cpus_accept_fractions() {
    let cases = [
        ("2", 2.0),
        ("0.5", 0.5),
        ("0.125", 0.125),
        ("500m", 0.5),
        ("1500m", 1.5),
    ];
    for (text, expected) in cases {
        assert_eq!(cpus(text), Ok(expected), "{text}");
    }
    for text in [
        "", "0", "0.0001", "-1", "m", "1,5", "NaN", "inf", "1e2", "99999999",
    ] {
        assert!(cpus(text).is_err(), "{text}");
    }
}

#[test]
fn times_are_relative_or_absolute() {
    let now: Timestamp = "2026-11-25T12:00:00Z".parse().unwrap();
    let zone = TimeZone::fixed(jiff::tz::offset(1));
    let cases = [
        ("-6h", "2026-11-25T06:00:00Z"),
        ("6h", "2026-11-25T06:00:00Z"),
        ("2026-11-01", "2026-10-31T23:00:00Z"),
        ("2026-11-01T12:00", "2026-11-01T11:00:00Z"),
        ("2026-11-01T12:00:00Z", "2026-11-01T12:00:00Z"),
        ("2026-11-01T12:00:00+02:00", "2026-11-01T10:00:00Z"),
    ];
    for (text, expected) in cases {
        assert_eq!(
            parse_time(text, now, &zone),
            Ok(expected.parse().unwrap()),
            "{text}"
        );
    }
    for text in ["", "yesterday", "2026-13-01", "--6h", "999999999w"] {
        assert!(parse_time(text, now, &zone).is_err(), "{text}");
    }
}

#[test]
fn variables_and_volumes_are_validated() {
    assert_eq!(assignment("A=b=c"), Ok(("A".into(), Some("b=c".into()))));
    assert_eq!(assignment("_a1"), Ok(("_a1".into(), None)));
    assert_eq!(assignment("A="), Ok(("A".into(), Some(String::new()))));
    for text in ["", "=a", "1A=b", "A B=c", "A-B=c", "\u{e9}=c"] {
        assert!(assignment(text).is_err(), "{text}");
    }
    assert_eq!(
        volume("home"),
        Ok(VolumeMount {
            name: "home".into(),
            read_only: false,
            sub_path: String::new(),
        })
    );
    assert_eq!(
        volume("home:ro"),
        Ok(VolumeMount {
            name: "home".into(),
            read_only: true,
            sub_path: String::new(),
        })
    );
    let invalid = [
        "",
        ":ro",
        "home:",
        "home:rw",
        "home:sub:ro",
        "/srv",
        "home/",
        "home//a",
        "home/../a",
        "home/.:ro",
    ];
    for text in invalid {
        assert!(volume(text).is_err(), "{text}");
    }
}

#[test]
fn secrets_can_have_a_file_name() {
    let secret_named = |name: &str, file: &str| {
        Ok(SecretRef {
            name: name.into(),
            file: file.into(),
        })
    };
    assert_eq!(secret("db"), secret_named("db", ""));
    assert_eq!(secret("db=password"), secret_named("db", "password"));
    for text in ["", "=", "db=", "=file", "db=a/b", "a/b", "d b"] {
        assert!(secret(text).is_err(), "{text}");
    }
}

#[test]
fn volumes_can_have_a_sub_path() {
    let sub = |read_only| {
        Ok(VolumeMount {
            name: "home".into(),
            read_only,
            sub_path: "run 1/out".into(),
        })
    };
    assert_eq!(volume("home/run 1/out"), sub(false));
    assert_eq!(volume("home/run 1/out:ro"), sub(true));
}

#[test]
fn states_are_validated() {
    assert_eq!(state("Timed-Out"), Ok(JobState::TimedOut));
    assert!(state("done").unwrap_err().contains("succeeded"));
}

#[test]
fn small_sizes_need_a_unit() {
    for (text, expected) in [
        ("0", 0),
        ("4M", 4 << 20),
        ("512b", 512),
        ("1048576", 1 << 20),
    ] {
        assert_eq!(size(text), Ok(expected), "{text}");
    }
    for text in ["4", "4096", "0.5", " 64 "] {
        assert!(size(text).is_err(), "{text}");
    }
    assert!(memory("0").is_err());
}
