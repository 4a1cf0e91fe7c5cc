//! Tests of account validation.

use super::*;

fn entry() -> ProviderEntry {
    ProviderEntry {
        login: "ada".into(),
        uid: 1_815,
        gid: 1_852,
        ..ProviderEntry::default()
    }
}

fn account(entry: ProviderEntry) -> Result<Account, String> {
    let account = Account::new("ada", entry, &IdRange::default());
    account.map_err(|error| error.to_string())
}

fn check_rejected(entry: ProviderEntry, expected: &str) {
    let error = account(entry).unwrap_err();
    assert!(error.contains(expected), "{error}");
}

#[test]
fn minimal_entry_is_valid() {
    let ada = account(entry()).unwrap();
    assert_eq!(
        (ada.login.as_str(), ada.uid, ada.gid),
        ("ada", 1_815, 1_852)
    );
    assert_eq!((ada.groups.len(), ada.group_names.len()), (0, 0));
    assert_eq!((ada.home, ada.mail), (None, None));
}

#[test]
fn root_and_nobody_are_rejected_with_any_settings() {
    let lax = IdRange {
        uid_min: 0,
        gid_min: 0,
    };
    for id in NOBODY.into_iter().chain([0]) {
        let (mut user, mut group) = (entry(), entry());
        (user.uid, group.gid) = (id, id);
        assert!(Account::new("ada", user, &lax).is_err(), "user id {id}");
        assert!(Account::new("ada", group, &lax).is_err(), "group id {id}");
    }
    assert!(lax.validate().is_err());
}

#[test]
fn system_ids_are_rejected_below_the_minimum() {
    let with = |uid, gid| ProviderEntry {
        uid,
        gid,
        ..entry()
    };
    check_rejected(with(999, 1_852), "ids.uid_min is 1000");
    check_rejected(with(1_815, 999), "ids.gid_min is 1000");
    assert!(account(with(1_000, 1_000)).is_ok());
}

#[test]
fn system_groups_are_dropped_but_keep_their_names() {
    let mut entry = entry();
    entry.groups = vec![0, 42, 999, 5_000, 1_852, 65_534, 2_000, 5_000];
    entry.group_names = ["wheel", "lab", "lab", "", "two\nlines"]
        .map(String::from)
        .into();
    let ada = account(entry).unwrap();
    assert_eq!(ada.groups, [2_000, 5_000]);
    assert_eq!(ada.group_names, ["lab", "wheel"]);
}

#[test]
fn entry_with_another_login_is_rejected() {
    for login in ["Ada", "ada ", "bob", ""] {
        let other = ProviderEntry {
            login: login.into(),
            ..entry()
        };
        check_rejected(other, "another login");
    }
}

#[test]
fn home_must_be_absolute_and_invalid_mail_is_dropped() {
    let with_home = |home: &str| ProviderEntry {
        home: Some(home.into()),
        ..entry()
    };
    assert_eq!(
        account(with_home("/home/ada")).unwrap().home.as_deref(),
        Some("/home/ada")
    );
    assert_eq!(account(with_home("")).unwrap().home, None);
    for home in [
        "home/ada",
        "/home/../etc",
        "/home/..",
        "/ho\nme",
        &"/x".repeat(600),
    ] {
        check_rejected(with_home(home), "home directory");
    }
    let with_mail = |mail: &str| ProviderEntry {
        mail: Some(mail.into()),
        ..entry()
    };
    assert_eq!(
        account(with_mail("a@b.example")).unwrap().mail.as_deref(),
        Some("a@b.example")
    );
    for invalid in ["", "ada", "a@b\r\nBcc: c@d"] {
        assert_eq!(account(with_mail(invalid)).unwrap().mail, None);
    }
}

#[test]
fn too_many_groups_are_rejected_not_truncated() {
    let mut entry = entry();
    entry.groups = (2_000..).take(GROUPS_MAX).collect();
    assert_eq!(account(entry.clone()).unwrap().groups.len(), GROUPS_MAX);
    entry.groups.push(1_999);
    check_rejected(entry, "more than 1024 groups");
}

#[test]
fn login_syntax_is_checked() {
    for valid in [
        "a",
        "ada.l",
        "_x",
        "0day",
        "a-b_c.d",
        &"a".repeat(LOGIN_BYTES_MAX),
    ] {
        assert!(is_login(valid), "{valid}");
    }
    let long = "a".repeat(LOGIN_BYTES_MAX + 1);
    for invalid in [
        "", "-a", ".a", "a b", "a\0", "ä", "a*", "a/b", "a,b", "a@b", &long,
    ] {
        assert!(!is_login(invalid), "{invalid:?}");
    }
}

#[test]
fn password_must_not_be_empty_or_contain_nul() {
    assert!(is_password("x") && is_password(" "));
    let long = "x".repeat(PASSWORD_BYTES_MAX + 1);
    assert!(!is_password("") && !is_password("a\0b") && !is_password(&long));
}
