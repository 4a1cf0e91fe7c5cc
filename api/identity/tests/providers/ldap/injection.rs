//! Injection attempts against a real server, as login and as password, through the public API.
//! `src/ldap/tests.rs` sends them to the server without the login syntax check.

use super::slapd::Slapd;
use super::{corpus, is_denied, open};

const LOGINS: [&str; 4] = ["ada", "bob", "admin", "odd"];

#[tokio::test]
async fn injected_login_or_password_is_rejected() {
    let (slapd, ca) = Slapd::trusted();
    let groups = "[groups]\nbase = \"ou=groups,o=site\"\nfilter = \"(memberUid={login})\"\n";
    let provider = open(&(slapd.settings(&ca) + groups));
    let lines = corpus::lines();
    for line in &lines {
        for password in ["ada's secret", "wrong", line, ""] {
            let result = provider.authenticate(line, password).await;
            assert!(
                is_denied(&result),
                "login {line:?}, password {password:?}: {result:?}"
            );
        }
        let found = provider.lookup(line).await;
        assert!(matches!(found, Ok(None)), "{line:?}: {found:?}");
        let result = provider.authenticate("ada", line).await;
        assert!(is_denied(&result), "password {line:?}: {result:?}");
    }
    for login in LOGINS {
        for other in LOGINS {
            let result = provider
                .authenticate(login, &format!("{other}'s secret"))
                .await;
            assert_eq!(
                result.is_ok(),
                login == other,
                "{login} with the password of {other}"
            );
        }
    }
}
