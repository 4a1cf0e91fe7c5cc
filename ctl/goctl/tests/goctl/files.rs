//! `goctl files`: listing, resumable downloads, archives and uploads.

use std::collections::BTreeMap;

use api::BackendError;
use api::backend::files::FileError;
use serde_json::json;

use crate::api_errors::assert_problem;
use crate::cluster::Cluster;
use crate::home::{Home, UNREACHABLE};
use crate::proxy::Fault;

/// Without the option, it would first ask for the job.
const GET: &str = "files get --allow-outdated-results 1 work/out";
const CUT: Fault = Fault::CutAfter("01234");

/// Files that goctl itself creates in a home directory.
const CONFIG_FILES: [&str; 3] = ["config.toml", "credentials.toml", "last-heads.toml"];

/// A cluster whose job 1 runs and has the file `work/out`.
fn running() -> Cluster {
    let cluster = Cluster::with_two_heads("alice");
    cluster.start(cluster.submit(""));
    store(&cluster, "0123456789");
    cluster
}

/// Makes `work/out` with this content the only file on the node.
fn store(cluster: &Cluster, content: &str) {
    let files = [("work/out".into(), content.into())];
    *cluster.head.backend.files.files.lock().unwrap() = Ok(files.into());
}

fn stored(cluster: &Cluster) -> BTreeMap<String, Vec<u8>> {
    let files = cluster.head.backend.files.files.lock().unwrap();
    files.clone().unwrap()
}

fn fail(cluster: &Cluster, error: BackendError) {
    *cluster.head.backend.files.files.lock().unwrap() = Err(error);
}

/// The files in a home directory, except [`CONFIG_FILES`].
fn left(home: &Home) -> Vec<String> {
    let entries = std::fs::read_dir(home.path("")).unwrap();
    let names = entries.map(|entry| entry.unwrap().file_name().into_string().unwrap());
    let mut names: Vec<String> = names
        .filter(|name| !CONFIG_FILES.contains(&name.as_str()))
        .collect();
    names.sort();
    names
}

#[test]
fn directory_listing_reads_all_pages() {
    let cluster = running();
    let files = ["a.sam", "d", "latest", "pipe"].map(|name| (name.into(), vec![0; 5 << 10]));
    *cluster.head.backend.files.files.lock().unwrap() = Ok(files.into());
    // The mock node has only regular files.
    let kinds = Fault::alter(|page| {
        page["items"][0]["kind"] = json!("directory");
        page["items"][1]["kind"] = json!("link");
        page["items"][1]["target"] = json!("../\u{1b}[2Jout");
        page["items"][2]["kind"] = json!("other");
    });
    let line = "files ls 1 work/results/ --attempt 1 --columns name,size,mode";
    let output = cluster.run_with_faults(line, [Fault::PageSize(1), kinds]);
    let expected = "\
NAME                  SIZE  MODE
a.sam                   5K  0640
d/                          0640
latest -> ../ [2Jout        0640
pipe                        0640
";
    assert_eq!(output.success(), expected);
    for request in &output.requests {
        assert_eq!(request.query["path"], "work/results");
        assert_eq!(request.query["attempt"], "1");
    }
    assert_eq!(cluster.json("files ls 1")[3]["size_bytes"], 5 << 10);
    assert_eq!(cluster.ok("files ls 1 -o name"), "a.sam\nd\nlatest\npipe\n");
}

#[test]
fn download_does_not_overwrite_files() {
    let cluster = running();
    cluster.run(GET).assert_output("", "out: 10 bytes\n");
    assert_eq!(cluster.read("out"), "0123456789");
    let again = cluster.run(GET);
    again.assert_exit(1, &["out already exists", "use --force"]);
    assert!(again.requests.is_empty());
    store(&cluster, "new");
    cluster.ok(&format!("{GET} -f"));
    assert_eq!(cluster.read("out"), "new");
    std::fs::create_dir(cluster.path("dir")).unwrap();
    cluster.ok(&format!("{GET} dir"));
    assert_eq!(cluster.read("dir/out"), "new");
    cluster.run(&format!("{GET} -")).assert_output("new", "");
    assert_eq!(left(&cluster), ["dir", "out"]);
}

#[test]
fn interrupted_download_resumes() {
    let cluster = running();
    let output = cluster.intercept(GET, |request, earlier| match earlier {
        _ if !request.ends_with("/content") => Fault::None,
        0 => CUT,
        1 => {
            fail(&cluster, BackendError::Unreachable("no session".into()));
            Fault::None
        }
        _ => {
            store(&cluster, "0123456789");
            Fault::DropRequest.only_if(earlier == 2)
        }
    });
    output.success();
    assert_eq!(cluster.read("out"), "0123456789");
    assert_eq!(left(&cluster), ["out"]);
    let rest = Some("bytes=5-");
    // The last two ask for its receipt and for repairs.
    assert_eq!(
        output.headers("Range"),
        [None, rest, rest, rest, None, None]
    );
}

/// Presses Ctrl-C in the middle of a download, and returns the name of the partial file.
fn download_half(cluster: &Cluster) -> String {
    let output = cluster.run_with_faults(GET, [CUT, Fault::Interrupt]);
    output.assert_exit(130, &["download interrupted", "to resume"]);
    let [part] = left(cluster).try_into().unwrap();
    assert_eq!(cluster.read(&part), "01234");
    part
}

#[test]
fn partial_download_is_resumed_by_a_later_command() {
    let cluster = running();
    download_half(&cluster);
    cluster.write("out.txt.1.part", "no part of it");
    cluster.ok(GET);
    assert_eq!(cluster.read("out"), "0123456789");
    assert_eq!(left(&cluster), ["out", "out.txt.1.part"]);
}

#[test]
fn partial_download_that_differs_from_its_source_is_replaced() {
    let cluster = running();
    cluster.write(&download_half(&cluster), "first");
    cluster.ok(GET);
    assert_eq!(cluster.read("out"), "0123456789");
}

#[test]
fn partial_download_that_is_too_long_is_discarded() {
    let cluster = running();
    cluster.write(&download_half(&cluster), "longer than the file");
    cluster.ok(GET);
    assert_eq!(cluster.read("out"), "0123456789");
    assert_eq!(left(&cluster), ["out"]);
}

#[test]
fn versions_of_a_file_are_never_mixed() {
    let cluster = running();
    let output = cluster.intercept(GET, |request, earlier| {
        store(&cluster, ["0123456789", "new version"][earlier.min(1)]);
        CUT.only_if(earlier == 0 && request.ends_with("/content"))
    });
    output.success();
    assert_eq!(cluster.read("out"), "new version", "versions are mixed");
    assert_eq!(left(&cluster), ["out"]);
}

#[test]
fn constantly_changing_file_fails() {
    let cluster = running();
    let output = cluster.intercept(GET, |_, earlier| {
        store(&cluster, &format!("{}01234x", "x".repeat(earlier)));
        CUT
    });
    output.assert_exit(1, &["keeps changing", "after the job has finished"]);
    assert!(!cluster.path("out").exists());
    assert!(output.requests.len() < 10, "{output:?}");
}

#[test]
fn permanent_errors_are_not_retried() {
    let cluster = running();
    for (error, status, code, exit) in [
        (FileError::Missing, 404, "FILE_NOT_FOUND", 3),
        (FileError::Denied, 403, "FORBIDDEN", 5),
        (FileError::NotFile, 409, "NOT_A_FILE", 2),
        (FileError::InvalidPath, 422, "INVALID", 2),
    ] {
        fail(&cluster, BackendError::File(error, "because".into()));
        let output = cluster.run(&format!("{GET} -o json"));
        assert_problem(&output, status, code, exit);
        assert_eq!(output.error()["message"], "because");
        assert_eq!(left(&cluster), [""; 0]);
    }
}

#[test]
fn interrupted_download_to_stdout_fails() {
    let cluster = running();
    let output = cluster.run_with_faults(&format!("{GET} -"), [CUT]);
    assert_eq!(output.stdout, "01234");
    output.assert_exit(7, &["response interrupted"]);
    assert_eq!(output.requests.len(), 1, "retried after partial output");
    assert_eq!(left(&cluster), [""; 0]);
}

#[test]
fn archive_is_complete_or_absent() {
    let cluster = running();
    // An archive of the mock node contains only the name of its format.
    let output = cluster.run("files archive 1");
    let unchecked = "warning: cannot check the archive";
    output.assert_exit(0, &["job-1.tar.gz: 5 bytes\n", unchecked]);
    let command = "files archive --allow-outdated-results 1 work/";
    let archive = |to| cluster.run(&format!("{command} --to {to}"));
    for (to, format) in [("a.tar", "Tar"), ("a.TGZ", "TarGz"), ("a.zip", "Zip")] {
        assert_eq!(archive(to).requests[0].query["path"], "work");
        assert_eq!(cluster.read(to), format);
    }
    assert_eq!(archive("-").success(), "TarGz");
    archive("a.rar").assert_rejected(&["unknown archive format", ".tar.gz, .tar or .zip"]);

    let line = "files archive --allow-outdated-results 1 --to a.zip --force";
    let output = cluster.run_with_faults(line, [Fault::CutAfter("Z")]);
    output.assert_exit(7, &["response interrupted", "archives cannot be resumed"]);
    let output = cluster.run_with_faults(line, [Fault::Interrupt]);
    output.assert_exit(130, &["download interrupted", "partial file was removed"]);
    assert_eq!(cluster.read("a.zip"), "Zip");
    assert_eq!(left(&cluster), ["a.TGZ", "a.tar", "a.zip", "job-1.tar.gz"]);
}

#[test]
fn upload_defaults_to_the_work_directory() {
    let cluster = running();
    cluster.write("more.txt", "some text");
    cluster.write("back\\slash", "some text");
    for (arguments, path) in [
        ("more.txt", "work/more.txt"),
        ("more.txt work/a/b --attempt 1", "work/a/b"),
        ("'back\\slash'", "work/back\\x5cslash"),
    ] {
        let output = cluster.run(&format!("files put 1 {arguments}"));
        output.assert_output("", &format!("{path}: 9 bytes\n"));
        assert_eq!(stored(&cluster)[path], b"some text");
        let media_type = Some("application/octet-stream");
        assert_eq!(output.headers("Content-Type"), [media_type]);
    }
    assert_eq!(cluster.run("files put 1 more.txt --attempt 2").code, 3);
}

#[test]
fn invalid_uploads_are_rejected() {
    let cluster = running();
    cluster.write("dir/file", "some text");
    let put = |arguments| cluster.run(&format!("files put {arguments}"));
    put("1 dir").assert_rejected(&["dir is not a regular file", "tar czf"]);
    put("all dir").assert_rejected(&["all"]);
    let missing = put("1 missing");
    missing.assert_exit(1, &["missing: No such file"]);
    assert!(missing.requests.is_empty());
    let full = BackendError::File(FileError::NoSpace, "n1: no room".into());
    fail(&cluster, full);
    put("1 dir/file").assert_exit(1, &["n1: no room", "DISK_FULL"]);
}

#[test]
fn upload_fails_over_to_another_head() {
    let cluster = running();
    cluster.use_heads(&[UNREACHABLE, &cluster.listen(1), &cluster.listen(2)]);
    cluster.write("a", "some text");
    let output = cluster.run_with_faults("files put 1 a", [Fault::DropRequest]);
    output.success();
    assert_eq!(output.heads(), [1, 2]);
    assert_eq!(stored(&cluster)["work/a"], b"some text");
}

#[test]
fn files_can_be_removed() {
    let cluster = running();
    cluster.run("files rm 1 work/out/").assert_output("", "");
    assert!(stored(&cluster).is_empty());
    let again = cluster.run("files rm 1 work/out");
    again.assert_exit(3, &["no such file"]);
}
