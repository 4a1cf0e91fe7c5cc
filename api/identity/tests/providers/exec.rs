//! Tests of the program identity provider with real scripts, including ones that hang, flood or
//! leave processes behind.

use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::time::{Duration, Instant};

use identity::{IdentityError, IdentityProvider, ProviderConfig};

/// A program that knows the account `ada`. It uses shell builtins only, because its environment has
/// no `PATH`.
const WORKING: &str = r#"
read -r request
case $request in
    '{"version":1,"call":"authenticate","login":"ada","password":"ada'\''s \"secret\""}' | \
    '{"version":1,"call":"lookup","login":"ada"}')
        echo '{"status":"granted","account":{"login":"ada","uid":2001,"gid":3000,
            "groups":[4000,10],"home":"/home/ada","mail":"a@b.example","group_names":["lab"]}}' ;;
    *'"call":"lookup"'*) echo '{"status":"unknown"}' ;;
    *) echo '{"status":"denied"}' ;;
esac
"#;
const GRANTED: &str = r#"{"status":"granted","account":{"login":"ada","uid":2001,"gid":3000}}"#;
/// A program that starts a child, writes both process ids to `pids` and never exits.
const HANGING: &str = r#"
/bin/sleep 1000 &
echo $! $$ >"${0%/*}/new"
/bin/mv "${0%/*}/new" "${0%/*}/pids"
wait
"#;
/// A time-out that no working program reaches.
const LONG_TIMEOUT_MS: u64 = identity::limits::TIMEOUT_MS_MAX;

/// A script in its own temporary directory.
struct Program(tempfile::TempDir);

impl Program {
    fn new(script: &str) -> Program {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("program");
        std::fs::write(&path, format!("#!/bin/sh\n{script}")).unwrap();
        std::fs::set_permissions(&path, std::fs::Permissions::from_mode(0o755)).unwrap();
        Program(dir)
    }

    fn path(&self) -> &Path {
        self.0.path()
    }

    fn provider(&self, timeout_ms: u64) -> Box<dyn IdentityProvider> {
        // Run by /bin/sh: executing the file itself fails with ETXTBSY while a child that another
        // test thread has just forked still holds it open for writing.
        let path = self.path().join("program");
        let text = format!(
            "kind = \"exec\"\ncommand = [\"/bin/sh\", \"{}\"]\ntimeout_ms = {timeout_ms}\n\
             cache_ttl_ms = 0\n",
            path.display()
        );
        identity::open(toml::from_str::<ProviderConfig>(&text).unwrap(), None).unwrap()
    }

    /// Checks that both lookup and authentication fail with `Unavailable`; returns the error.
    async fn check_unavailable(&self, timeout_ms: u64) -> String {
        let provider = self.provider(timeout_ms);
        let found = provider.lookup("ada").await;
        assert!(
            matches!(found, Err(IdentityError::Unavailable { .. })),
            "{found:?}"
        );
        let result = provider.authenticate("ada", "x").await;
        assert!(
            matches!(result, Err(IdentityError::Unavailable { .. })),
            "{result:?}"
        );
        result.unwrap_err().to_string()
    }
}

#[tokio::test]
async fn program_authenticates_and_looks_up_accounts() {
    let program = Program::new(WORKING);
    let provider = program.provider(LONG_TIMEOUT_MS);
    let ada = provider
        .authenticate("ada", "ada's \"secret\"")
        .await
        .unwrap();
    assert_eq!(
        (ada.uid, ada.gid, ada.groups.as_slice()),
        (2_001, 3_000, &[4_000][..])
    );
    assert_eq!(ada.home.as_deref(), Some("/home/ada"));
    assert_eq!(provider.lookup("ada").await.unwrap(), Some(ada));
    assert_eq!(provider.lookup("bob").await.unwrap(), None);
    for (login, password) in [("ada", "wrong"), ("bob", "ada's \"secret\"")] {
        let result = provider.authenticate(login, password).await;
        assert!(
            matches!(result, Err(IdentityError::InvalidCredentials)),
            "{result:?}"
        );
    }
}

#[tokio::test]
async fn program_is_not_run_for_malformed_input() {
    let program = Program::new("echo run >\"${0%/*}/mark\"\nexit 1\n");
    let provider = program.provider(LONG_TIMEOUT_MS);
    for (login, password) in [
        ("ada", ""),
        ("ada", "a\0b"),
        ("", "x"),
        ("-a", "x"),
        ("a b", "x"),
    ] {
        let result = provider.authenticate(login, password).await;
        assert!(
            matches!(result, Err(IdentityError::InvalidCredentials)),
            "{login}: {result:?}"
        );
    }
    assert_eq!(provider.lookup("../ada").await.unwrap(), None);
    assert!(!program.path().join("mark").exists());
    let _ = provider.lookup("ada").await;
    assert!(
        program.path().join("mark").exists(),
        "the program did not run"
    );
}

#[tokio::test]
async fn password_is_passed_on_stdin_only_and_the_environment_is_empty() {
    let script = "read -r request\n{ cat /proc/$$/environ; cat /proc/$$/cmdline; pwd; } \
                  >\"${0%/*}/seen\"\necho '{\"status\":\"denied\"}'\n";
    // Without `PATH`, `cat` needs its full path.
    let program = Program::new(&script.replace("cat ", "/bin/cat "));
    let provider = program.provider(LONG_TIMEOUT_MS);
    let result = provider.authenticate("ada", "hunter2").await;
    assert!(
        matches!(result, Err(IdentityError::InvalidCredentials)),
        "{result:?}"
    );
    let seen = std::fs::read_to_string(program.path().join("seen")).unwrap();
    let (command, rest) = seen.split_once("/program\0").unwrap();
    assert!(command.starts_with("/bin/sh\0"), "{seen:?}");
    assert_eq!(rest, "/\n");
    assert!(!seen.contains("hunter2") && !seen.contains("PATH"));
}

#[tokio::test]
async fn malformed_response_or_failed_exit_is_an_error() {
    for script in [
        "exit 0\n".to_owned(),
        "echo yes\n".to_owned(),
        format!("echo '{GRANTED}{GRANTED}'\n"),
        format!("echo '{GRANTED}'\necho and more\n"),
        format!("echo '{}'\n", GRANTED.replace("granted", "Granted")),
        format!(
            "echo '{}'\n",
            GRANTED.replace("{\"status", "{\"version\":2,\"status")
        ),
        format!("echo '{}'\n", GRANTED.replace("2001", "-2001")),
        format!("echo '{GRANTED}'\nexit 1\n"),
        format!("echo '{GRANTED}'\nkill -9 $$\n"),
        "/bin/dd if=/dev/urandom bs=1000 count=1 2>/dev/null\n".to_owned(),
    ] {
        let error = Program::new(&script)
            .check_unavailable(LONG_TIMEOUT_MS)
            .await;
        assert!(error.contains("the program"), "{script}: {error}");
    }
    let killed = Program::new("kill -9 $$\n")
        .check_unavailable(LONG_TIMEOUT_MS)
        .await;
    assert!(killed.contains("signal 9"), "{killed}");
    let exited = Program::new("exit 3\n")
        .check_unavailable(LONG_TIMEOUT_MS)
        .await;
    assert!(exited.contains("exited with code 3"), "{exited}");
}

#[tokio::test]
async fn response_with_another_login_or_a_system_id_is_rejected() {
    for (from, to) in [
        ("\"ada\"", "\"bob\""),
        ("2001", "0"),
        ("2001", "999"),
        ("3000", "0"),
    ] {
        let program = Program::new(&format!("echo '{}'\n", GRANTED.replace(from, to)));
        let result = program
            .provider(LONG_TIMEOUT_MS)
            .authenticate("ada", "x")
            .await;
        assert!(
            matches!(result, Err(IdentityError::InvalidEntry { .. })),
            "{result:?}"
        );
    }
    let program = Program::new("echo '{\"status\":\"denied\"}'\n");
    let found = program.provider(LONG_TIMEOUT_MS).lookup("ada").await;
    assert!(
        matches!(found, Err(IdentityError::Unavailable { .. })),
        "{found:?}"
    );
}

#[tokio::test]
async fn oversized_stdout_is_an_error_and_oversized_stderr_is_discarded() {
    let flood = format!("echo '{GRANTED}'\n/usr/bin/head -c 50000000 /dev/zero\n");
    let error = Program::new(&flood)
        .check_unavailable(LONG_TIMEOUT_MS)
        .await;
    assert!(error.contains("longer than"), "{error}");
    let noisy = format!("/usr/bin/head -c 5000000 /dev/zero >&2\necho '{GRANTED}'\n");
    let program = Program::new(&noisy);
    assert!(
        program
            .provider(LONG_TIMEOUT_MS)
            .authenticate("ada", "x")
            .await
            .is_ok()
    );
}

/// True if the process exists and is not a zombie.
fn is_running(pid: &str) -> bool {
    let stat = std::fs::read_to_string(format!("/proc/{}/stat", pid.trim()));
    stat.is_ok_and(|stat| !stat.contains(") Z "))
}

/// Waits until the process has exited.
async fn wait_exited(pid: &str) {
    let started = Instant::now();
    while is_running(pid) {
        assert!(
            started.elapsed() < Duration::from_secs(60),
            "process {pid} is still running"
        );
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}

#[tokio::test]
async fn hung_program_is_killed_with_its_children() {
    let program = Program::new(HANGING);
    let file = program.path().join("pids");
    // On a busy machine, the program may be killed before it has started its child.
    for timeout_ms in [300, 3_000, 60_000] {
        let error = program.check_unavailable(timeout_ms).await;
        assert!(error.contains("did not exit within"), "{error}");
        if file.exists() {
            break;
        }
    }
    for pid in std::fs::read_to_string(file).unwrap().split_whitespace() {
        wait_exited(pid).await;
    }
}

#[tokio::test]
async fn background_child_is_killed_and_the_response_counts() {
    let script = format!("/bin/sleep 1000 &\necho $! >\"${{0%/*}}/child\"\necho '{GRANTED}'\n");
    let program = Program::new(&script);
    assert!(
        program
            .provider(LONG_TIMEOUT_MS)
            .authenticate("ada", "x")
            .await
            .is_ok()
    );
    wait_exited(&std::fs::read_to_string(program.path().join("child")).unwrap()).await;
}

#[tokio::test]
async fn pipe_held_outside_the_process_group_does_not_block_the_request() {
    let script = format!(
        "/usr/bin/setsid /bin/sh -c 'echo $$ >\"${{0%/*}}/new\"; /bin/mv \"${{0%/*}}/new\" \
         \"${{0%/*}}/left\"; exec /bin/sleep 1000' \"$0\" &\n\
         while [ ! -e \"${{0%/*}}/left\" ]; do :; done\necho '{GRANTED}'\n"
    );
    let program = Program::new(&script);
    let result = program
        .provider(LONG_TIMEOUT_MS)
        .authenticate("ada", "x")
        .await;
    let pid = std::fs::read_to_string(program.path().join("left")).unwrap();
    let pid = nix::unistd::Pid::from_raw(pid.trim().parse().unwrap());
    nix::sys::signal::kill(pid, nix::sys::signal::Signal::SIGKILL).unwrap();
    let error = result.unwrap_err().to_string();
    assert!(error.contains("pipes are still open"), "{error}");
}

#[tokio::test]
async fn dropped_request_kills_the_program_and_its_children() {
    let program = Program::new(HANGING);
    let provider = program.provider(LONG_TIMEOUT_MS);
    let file = program.path().join("pids");
    tokio::select! {
        result = provider.lookup("ada") => panic!("{result:?}"),
        () = async {
            while !file.exists() {
                tokio::time::sleep(Duration::from_millis(10)).await;
            }
        } => {}
    }
    for pid in std::fs::read_to_string(file).unwrap().split_whitespace() {
        wait_exited(pid).await;
    }
}

#[tokio::test]
async fn missing_program_is_unavailable() {
    let text = "kind = \"exec\"\ncommand = [\"/no/such/program\"]\n";
    let provider = identity::open(toml::from_str::<ProviderConfig>(text).unwrap(), None).unwrap();
    let result = provider.authenticate("ada", "x").await;
    assert!(
        matches!(result, Err(IdentityError::Unavailable { .. })),
        "{result:?}"
    );
}
