//! Tests of the PAM identity provider with generated PAM services. They use accounts that exist on
//! every machine, with `uid_min` and `gid_min` lowered, and create none.

use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use identity::{IdentityError, IdentityProvider, ProviderConfig};

use crate::is_denied;

/// A system account with a small user id that is not 0.
const ACCOUNT: &str = "daemon";
const LOW_MINIMUMS: &str = "[ids]\nuid_min = 1\ngid_min = 1\n";
const PERMIT: &str = "auth required pam_permit.so\naccount required pam_permit.so\n";

/// A temporary `pam_dir` with the service `test`.
struct Services(tempfile::TempDir);

impl Services {
    fn new(service: &str) -> Services {
        let dir = tempfile::tempdir().unwrap();
        let text = service.replace("DIR", &dir.path().display().to_string());
        std::fs::write(dir.path().join("test"), text).unwrap();
        Services(dir)
    }

    fn path(&self) -> &Path {
        self.0.path()
    }

    fn settings(&self) -> String {
        let dir = self.path().display();
        format!("kind = \"pam\"\nservice = \"test\"\npam_dir = \"{dir}\"\ncache_ttl_ms = 0\n")
    }

    async fn authenticate(&self, login: &str, password: &str) -> Result<u32, IdentityError> {
        let provider = open(&(self.settings() + "timeout_ms = 120000\n" + LOW_MINIMUMS));
        provider
            .authenticate(login, password)
            .await
            .map(|account| account.uid)
    }
}

fn open(settings: &str) -> Box<dyn IdentityProvider> {
    identity::open(toml::from_str::<ProviderConfig>(settings).unwrap(), None).unwrap()
}

#[tokio::test]
async fn root_nobody_and_system_accounts_are_rejected() {
    let provider = open("kind = \"pam\"\ntimeout_ms = 120000\n");
    for login in ["root", ACCOUNT, "nobody"] {
        let found = provider.lookup(login).await;
        assert!(
            matches!(found, Err(IdentityError::InvalidEntry { .. })),
            "{login}: {found:?}"
        );
    }
    let provider = open(&format!(
        "kind = \"pam\"\ntimeout_ms = 120000\n{LOW_MINIMUMS}"
    ));
    for login in ["root", "nobody"] {
        let found = provider.lookup(login).await;
        assert!(
            matches!(found, Err(IdentityError::InvalidEntry { .. })),
            "{login}: {found:?}"
        );
    }
    let found = provider.lookup(ACCOUNT).await.unwrap().unwrap();
    assert_eq!(
        (found.uid, found.gid, found.login.as_str()),
        (1, 1, ACCOUNT)
    );
    assert!(found.group_names.contains(&ACCOUNT.to_owned()), "{found:?}");
    for login in ["no-such-account", "", "-", "../etc", "DAEMON"] {
        assert_eq!(provider.lookup(login).await.unwrap(), None, "{login}");
    }
}

#[tokio::test]
async fn permissive_service_authenticates_existing_accounts_only() {
    let services = Services::new(PERMIT);
    assert_eq!(services.authenticate(ACCOUNT, "anything").await.unwrap(), 1);
    for (login, password) in [
        ("root", "anything"),
        ("nobody", "anything"),
        ("no-such-account", "anything"),
        (ACCOUNT, ""),
        (ACCOUNT, "a\0b"),
        ("DAEMON", "anything"),
        ("daemon ", "anything"),
    ] {
        let result = services.authenticate(login, password).await;
        assert!(is_denied(&result), "{login:?} {password:?}: {result:?}");
    }
}

#[tokio::test]
async fn failed_auth_or_account_check_rejects_the_login() {
    for service in [
        "auth required pam_deny.so\naccount required pam_permit.so\n",
        "auth required pam_permit.so\naccount required pam_deny.so\n",
    ] {
        let result = Services::new(service).authenticate(ACCOUNT, "x").await;
        assert!(is_denied(&result), "{result:?}");
    }
}

#[tokio::test]
async fn module_receives_the_exact_password() {
    let service = "auth [success=1 default=ignore] pam_exec.so expose_authtok quiet DIR/check\n\
                   auth requisite pam_deny.so\nauth required pam_permit.so\n\
                   account required pam_permit.so\n";
    let services = Services::new(service);
    let check = services.path().join("check");
    let script = "#!/bin/sh\nread -r word\n[ \"$word\" = 'ada\"s $ecret' ] && \
                  [ \"$PAM_USER\" = daemon ] && [ \"$PAM_SERVICE\" = test ]\n";
    std::fs::write(&check, script).unwrap();
    std::fs::set_permissions(&check, std::fs::Permissions::from_mode(0o755)).unwrap();
    assert_eq!(
        services
            .authenticate(ACCOUNT, "ada\"s $ecret")
            .await
            .unwrap(),
        1
    );
    for wrong in ["ada\"s $ecre", "wrong", " "] {
        let result = services.authenticate(ACCOUNT, wrong).await;
        assert!(is_denied(&result), "{wrong}: {result:?}");
    }
}

#[tokio::test]
async fn pam_unix_rejects_an_account_without_a_password() {
    let services = Services::new("auth required pam_unix.so\naccount required pam_unix.so\n");
    // The account has no valid password, not even an empty one.
    for password in ["", "*", "!", "x", ACCOUNT] {
        let result = services.authenticate(ACCOUNT, password).await;
        assert!(result.is_err(), "{password:?}: {result:?}");
    }
}

/// Uses `packaging/pam.d/godocker` with this machine's `common-auth` and `common-account`.
#[tokio::test]
async fn packaged_service_is_valid() {
    const SHIPPED: &str = include_str!("../../../../packaging/pam.d/godocker");
    let services = Services::new(SHIPPED);
    for name in ["common-auth", "common-account"] {
        let text = std::fs::read_to_string(format!("/etc/pam.d/{name}")).unwrap();
        std::fs::write(services.path().join(name), text).unwrap();
    }
    let result = services.authenticate(ACCOUNT, "wrong").await;
    assert!(is_denied(&result), "{result:?}");
}

#[tokio::test]
async fn missing_or_invalid_service_is_an_error() {
    let missing = Services::new(PERMIT);
    std::fs::remove_file(missing.path().join("test")).unwrap();
    let result = missing.authenticate(ACCOUNT, "x").await;
    assert!(
        matches!(result, Err(IdentityError::Unavailable { .. })),
        "{result:?}"
    );
    for service in ["", "auth required pam_no_such_module.so\n", "nonsense\n"] {
        let result = Services::new(service).authenticate(ACCOUNT, "x").await;
        assert!(result.is_err(), "{service:?}: {result:?}");
    }
}

#[tokio::test]
async fn hung_module_times_out() {
    let services =
        Services::new("auth required pam_exec.so quiet DIR/hang\naccount required pam_permit.so\n");
    let hang = services.path().join("hang");
    // Hangs until the end of the test removes the directory.
    std::fs::write(
        &hang,
        "#!/bin/sh\nwhile [ -e \"$0\" ]; do sleep 0.1; done\n",
    )
    .unwrap();
    std::fs::set_permissions(&hang, std::fs::Permissions::from_mode(0o755)).unwrap();
    let settings = services.settings() + "timeout_ms = 300\n" + LOW_MINIMUMS;
    let result = open(&settings).authenticate(ACCOUNT, "x").await;
    assert!(
        matches!(result, Err(IdentityError::Unavailable { .. })),
        "{result:?}"
    );
}

#[test]
fn secret_is_rejected_for_providers_other_than_ldap() {
    for text in [
        "kind = \"pam\"\n",
        "kind = \"exec\"\ncommand = [\"/bin/true\"]\n",
    ] {
        let settings: ProviderConfig = toml::from_str(text).unwrap();
        let result = identity::open(settings, Some(identity::Secret::new("x")));
        let error = result.err().unwrap().to_string();
        assert!(error.starts_with("secret: "), "{error}");
    }
}
