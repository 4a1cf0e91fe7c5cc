//! The SSH gateway, with the clients of OpenSSH and with rsync.
//!
//! `TRANSFER_MIB` sets the size of the transfers, and `SILENCE_SECONDS` the pause in a session.

mod requests;
mod workstation;

use anyhow::ensure;
use nix::sys::signal::Signal;
use tests::live_cluster::LiveCluster;
use tests::robustness::env_or;

use self::workstation::Workstation;

/// Scripts with their expected output. They work in every runtime.
const SESSIONS: [(&str, &str); 10] = [
    (
        r#"ssh $JOB@head 'echo out; echo err >&2; exit 7' 2>err; echo $?; cat err
        ssh ${JOB}_0.go 'kill -TERM $$'; echo $?
        ssh $JOB.go no-such-program 2>/dev/null; echo $?"#,
        "out\n7\nerr\n143\n127\n",
    ),
    (
        r#"ssh $JOB.go 'test -t 0 || echo pipe'
        echo 'stty size >size; echo $TERM >>size; exit 3' | TERM=vt220 ssh -tt $JOB.go &>/dev/null
        echo $?; ssh $JOB.go cat size"#,
        "pipe\n3\n24 80\nvt220\n",
    ),
    (
        r#"ssh -o "SetEnv A=1 LONG=$(printf %40000s | tr ' ' x)" $JOB.go 'echo $A ${#LONG}'"#,
        "1 0\n",
    ),
    // One connection in both directions at once. Above 1 GiB, it has a new key exchange.
    (
        r#"data() { seq inf | head -c ${TRANSFER_MIB}M; }
        cmp <(data) <(data | ssh $JOB@head cat) && echo same"#,
        "same\n",
    ),
    (
        r#"head -c 1M /dev/urandom >file; mkdir tree; cp file tree/
        scp -r tree $JOB.go: && scp $JOB.go:tree/file copy && cmp file copy && echo scp
        printf 'put file a\nrename a b\nget b\nrm b\n' | sftp -b - $JOB.go >/dev/null
        cmp file b && echo sftp"#,
        "scp\nsftp\n",
    ),
    // As VS Code connects: a script on standard input, and SOCKS to a server in the job.
    (
        r#"coproc ssh -T -D $SOCKS $JOB.go sh
        echo 'echo started' >&${COPROC[1]}; read -r line <&${COPROC[0]}; echo "$line"
        until curl -sf --socks5-hostname $SOCKS http://localhost:$PORT/; do sleep 0.1; done
        echo exit >&${COPROC[1]}; wait"#,
        "started\nhello\n",
    ),
    (
        r#"ssh -N -L $PWD/socket:127.0.0.1:$PORT $JOB.go &
        until curl -sf --unix-socket socket http://job/; do sleep 0.1; done; kill $!
        ssh -W example.org:80 $JOB.go 2>&1 | grep -o 'prohibited: only ports of the job'
        ssh -W localhost:1 $JOB.go 2>&1 | grep -o 'connect failed'"#,
        "hello\nprohibited: only ports of the job\nconnect failed\n",
    ),
    (
        r#"ssh -o ExitOnForwardFailure=yes -R 7000:localhost:22 $JOB.go true 2>/dev/null; echo $?
        ssh-agent ssh -A $JOB.go 'echo "[$SSH_AUTH_SOCK]"'
        DISPLAY=:9 ssh -Y $JOB.go true 2>&1 | grep -o 'X11 forwarding request failed'
        ssh -s $JOB.go netconf 2>&1 | grep -o 'subsystem request failed'"#,
        "255\n[]\nX11 forwarding request failed\nsubsystem request failed\n",
    ),
    // Channels of one connection whose output is not read, and whose input is not read.
    (
        r#"ssh -M -S master -fN $JOB@head; mux="ssh -S master -o ProxyCommand=false $JOB@head"
        exec 3< <($mux yes); read -r <&3
        exec 4< <(exec $mux 'head -c 16777216 /dev/zero; sleep 600' </dev/zero); unread=$!
        head -c 16M <&4 | wc -c
        head -c 4M /dev/zero | $mux cat | wc -c
        kill $unread; $mux echo alive
        $mux -O exit 2>/dev/null"#,
        "16777216\n4194304\nalive\n",
    ),
    (
        r#"ssh $JOB@head cat < <(echo before; sleep $SILENCE_SECONDS; echo after)"#,
        "before\nafter\n",
    ),
];

/// Needs rsync in the job, which the image lacks.
const RSYNC: &str = r#"mkdir source; seq 100000 >source/numbers
    rsync -a source/ $JOB.go:synced/ && rsync -a $JOB.go:synced/ back/ && diff -r source back
    echo $?"#;

/// Exit code 3 means a failure, 2 a warning, such as an algorithm that is newer than the program.
const AUDIT: &str = r#"ssh-audit --no-colors -p $SSH_PORT 127.0.0.1 >report
    case $? in 0 | 2) grep -c '^(key) ssh-ed25519' report ;; *) cat report ;; esac
    grep -c '\[fail\]' report"#;

const KEYS: &str = r#"for kind in ecdsa rsa; do
        ssh-keygen -q -N '' -t $kind -f $kind; goctl key add $kind.pub >/dev/null
        KEY=$PWD/$kind ssh $JOB@head echo $kind
    done
    KEY=$PWD/rsa ssh -o PubkeyAcceptedAlgorithms=ssh-rsa $JOB@head true 2>/dev/null; echo $?
    token=$(goctl token create --scope read,account 2>/dev/null)
    GOCTL_TOKEN=$token goctl key add rsa.pub 2>&1 | grep -o 'lacks the scope .jobs.'"#;

const CONFIGURATION: &str = r#"cp ~/.ssh/config before; goctl ssh-config --write >/dev/null
    cmp before ~/.ssh/config && grep -c '^Include' before
    goctl ssh-config | grep -c "$(ssh-keygen -lf ~/.ssh/goctl/go.known_hosts | cut -d ' ' -f 2)""#;

/// The exchange with the server is the same, whatever the reason.
const REFUSALS: &str = r#"ended=$(goctl submit -q --mem 32M -- true); goctl wait $ended &>/dev/null
    held=$(goctl submit -q --hold --mem 32M -- true)
    try() { ssh -v $1@head true 2>&1 | grep -E 'accepts|continue|denied' |
        sed 's/.*@//; s/key: .*//'; }
    KEY=$BOB_KEY try $JOB >expected; tail -n 1 expected | tr -d '\r'
    for name in $BOB_JOB $ended $held 999999 ${JOB}_1 root; do try $name | diff expected -; done
    ssh-keygen -q -N '' -t ed25519 -f unknown; KEY=$PWD/unknown ssh $JOB@head true 2>/dev/null
    echo $?
    audit() { goctl admin audit -o json |
        jq -r '.. | objects | "\(.user) \(.request) \(.result)"'; }
    until audit | grep -q "^bob SSH .* denied"; do sleep 0.1; done
    until audit | grep -q "^admin SSH $JOB login done"; do sleep 0.1; done"#;

/// Defines `cut_by COMMAND`, which runs the command during a session to `$HOST`. It prints the exit
/// code of `ssh`, and leaves its messages in the file `err`.
const CUT_BY: &str = r#"cut_by() {
        rm -f out; mkfifo out; ssh $HOST 'echo open; sleep 600' >out 2>err &
        exec 3<out; read -r <&3 || cat err; "$@" >/dev/null; wait $!; echo $?
    }
"#;

/// Scripts after [`CUT_BY`], with their expected output.
const CUTS: [(&str, &str); 3] = [
    (
        r#"ssh-keygen -q -N '' -t ed25519 -f second; export KEY=$PWD/second HOST=$JOB.go
        key=$(goctl key add second.pub -o json | jq -r .fingerprint)
        cut_by goctl key remove $key; grep -cm 1 -E 'removed|revoked|valid' err"#,
        "255\n1\n",
    ),
    (
        r#"export KEY=$BOB_KEY HOST=$BOB_JOB.go
        cut_by goctl admin user disable bob; grep -cm 1 -E 'disabled|revoked|valid' err"#,
        "255\n1\n",
    ),
    // Also a connection without a channel.
    (
        r#"ssh -N -v $JOB.go 2>idle & idle=$!
        until grep -qs ^Authenticated idle; do sleep 0.1; done
        HOST=$JOB.go cut_by goctl cancel $JOB >status; grep -cvx 0 status
        wait $idle; grep -o "Received disconnect.*" idle | grep -c "attempt ${JOB}_0#1 .* ended""#,
        "1\n1\n",
    ),
];

/// Runs the scripts at the same time.
fn check_all(user: &Workstation, cases: &[(&str, &str)]) -> anyhow::Result<()> {
    std::thread::scope(|scope| {
        let start = |&(script, expected)| scope.spawn(move || user.check(script, expected));
        let threads: Vec<_> = cases.iter().map(start).collect();
        let results = threads.into_iter().map(|thread| thread.join().unwrap());
        let errors: Vec<_> = results.filter_map(Result::err).collect();
        ensure!(errors.is_empty(), "{errors:?}");
        Ok(())
    })
}

fn check_sessions(live: &LiveCluster) -> anyhow::Result<Workstation> {
    let mut user = Workstation::new(live)?;
    user.set("TRANSFER_MIB", &env_or("TRANSFER_MIB", 8_u64)?);
    user.set("SILENCE_SECONDS", &env_or("SILENCE_SECONDS", 2_u64)?);
    check_all(&user, &SESSIONS)?;
    Ok(user)
}

#[test]
fn openssh_clients_work_in_a_container() -> anyhow::Result<()> {
    let live = LiveCluster::docker()?;
    let user = check_sessions(&live)?;
    requests::check(&user)
}

#[test]
fn openssh_clients_work_in_a_process_and_only_for_its_owner() -> anyhow::Result<()> {
    let live = LiveCluster::process()?;
    let mut user = check_sessions(&live)?;
    user.add_bob(&live)?;
    user.check(CONFIGURATION, "1\n1\n")?;
    let denied = "127.0.0.1: Permission denied (publickey).\n255\n";
    let cases = [
        (RSYNC, "0\n"),
        (AUDIT, "1\n0\n"),
        (KEYS, "ecdsa\nrsa\n255\nlacks the scope `jobs`\n"),
        (REFUSALS, denied),
    ];
    check_all(&user, &cases)?;
    requests::check_memory(&user)?;
    let check_cut = |(script, expected)| user.check(&format!("{CUT_BY}{script}"), expected);
    CUTS.into_iter().try_for_each(check_cut)
}

#[test]
fn session_ends_with_its_head_and_the_next_uses_another() -> anyhow::Result<()> {
    let live = LiveCluster::replicated(None)?;
    let mut user = Workstation::new(&live)?;
    let ends = [
        (
            "head-1",
            Signal::SIGKILL,
            "closed by remote host|Broken pipe",
        ),
        ("head-2", Signal::SIGTERM, "head is stopping"),
    ];
    for (head, signal, message) in ends {
        user.use_head(&live, head)?;
        let pid = live.cluster.node(head)?.pid;
        let script = format!(
            "{CUT_BY}ssh $JOB.go echo works
            HOST=$JOB@head cut_by kill -{signal} {pid}; grep -cm 1 -E '{message}' err || cat err"
        );
        user.check(&script, "works\n255\n1\n")?;
    }
    Ok(())
}
