//! Pushes an image and runs it, beside `docker push` and `pull` through Debian's registry.

use std::net::TcpListener;

use tests::dockerd::{Dockerd, DockerdOptions};
use tests::live_cluster::{IMAGE, LiveCluster};

use crate::command;
use crate::memory::resident_mib;
use crate::report::{Better, Report};

const MEGABYTES: u32 = 1_000;

/// Measures the time itself, so that the start of the registry is left out.
const THROUGH_REGISTRY: &str = r#"
    echo "{version: 0.1, storage: {filesystem: {rootdirectory: r}}, http: {addr: '$ADDR'}}" >r.yml
    docker-registry serve r.yml >/dev/null 2>&1 &
    trap "kill $!" EXIT
    curl --noproxy '*' --silent --retry 9 --retry-connrefused "http://$ADDR/v2/"
    docker tag tool $ADDR/tool
    /usr/bin/time -o seconds -f %e sh -ec "docker push $ADDR/tool; docker -H $NODE pull $ADDR/tool"
    docker -H $NODE rmi $ADDR/tool
"#;

pub(crate) fn measure(report: &mut Report) -> anyhow::Result<()> {
    let (user, node) = (
        Dockerd::start(DockerdOptions::default())?,
        Dockerd::start(DockerdOptions::default())?,
    );
    let (live, dir) = (
        LiveCluster::with(&node.socket(), 3, &[])?,
        tempfile::tempdir()?,
    );
    let addr = TcpListener::bind("127.0.0.1:0")?.local_addr()?;
    let variables = format!(
        "export DOCKER_HOST={} NODE={} ADDR={addr}",
        user.socket(),
        node.socket()
    );
    let run =
        |line: &str| command::measure(&live.cluster, dir.path(), &format!("{variables}; {line}"));
    // Hexadecimal digits compress to about a half, like programs.
    let build = |base: &str, megabytes: u32| {
        run(&format!(
            "mkdir -p c; basenc --base16 /dev/urandom | head -c {megabytes}MB >c/data
             printf 'FROM {base}\\nCOPY data /{megabytes}' >c/Dockerfile; docker build -t tool c"
        ))
    };
    let push = || {
        let cost = run("$GOCTL run --image $($GOCTL images push -q tool) -- true")?;
        let mut largest = 0_f64;
        for name in ["head-1", "head-2", "head-3", "worker-1"] {
            largest = largest.max(resident_mib(&live.cluster, name)?);
        }
        anyhow::Ok((cost, largest))
    };

    build(IMAGE, MEGABYTES / 10)?;
    let (small, small_node_mib) = push()?;
    build(IMAGE, MEGABYTES)?;
    run(THROUGH_REGISTRY)?;
    let registry: f64 = std::fs::read_to_string(dir.path().join("seconds"))?
        .trim()
        .parse()?;
    let (large, large_node_mib) = push()?;
    build("tool", 1)?;
    run("$GOCTL images push tool 2>&1 | sed -n 's/^image: sent //p' | numfmt --from=iec")?;
    let sent: f64 = std::fs::read_to_string(dir.path().join("stdout"))?
        .trim()
        .parse()?;
    report.add_ratio("image_push_and_run_to_registry", large.seconds / registry);
    report.add_ratio(
        "image_goctl_memory_tenfold",
        large.peak_mib / small.peak_mib,
    );
    report.add_ratio("image_node_memory_tenfold", large_node_mib / small_node_mib);
    report.add("image_changed_layer_mb", sent / 1e6, "MB", Better::Lower);
    report.check_at_most("image_changed_layer_mb", sent / 1e6, 2.0);
    Ok(())
}
