//! Habits from other systems, such as Slurm options.

use api::BackendError;
use serde_json::json;

use crate::cluster::Cluster;
use crate::home::Home;

#[test]
fn logs_without_output_print_the_outcome() {
    let cluster = Cluster::new();
    cluster.fail_image_pull(cluster.submit(""));
    *cluster.head.backend.output.lock().unwrap() = Err(BackendError::Missing);
    let message = "job 1 \"align\" failed to pull its image on n1: no such image: debain\n";
    cluster.run("logs 1").assert_output("", message);
    cluster.run("logs -f 1").assert_output("", message);
}

#[test]
fn job_file_works_without_an_option() {
    let cluster = Cluster::new();
    cluster.write("job.yaml", "image: debian:12\nargv: [ls]\n");
    let expected = json!({"image": "debian:12", "argv": ["ls"]});
    assert_eq!(cluster.run("submit job.yaml").accepted(), expected);
    let output = cluster.run("submit job.yaml yeast");
    output.assert_rejected(&["accepts no arguments"]);
}

#[test]
fn slurm_options_have_hints() {
    let home = Home::offline();
    home.write("job.sh", "true\n");
    home.run("submit -c 4 job.sh")
        .assert_exit(3, &["context `4` not found", "--cpu 4"]);
    home.run("submit -J align job.sh")
        .assert_exit(2, &["'-J'", "hint: use --name NAME"]);
    home.write("job.sh", "#GO --ntasks 2\ntrue\n");
    home.run("submit job.sh")
        .assert_exit(2, &["job.sh:1", "hint: a job has one task on each node"]);
    let output = home.run("ps -J align");
    assert!(!output.stderr.contains("--name NAME"), "{output:?}");
}
