//! `goctl files`: listing, resumable downloads, archives and uploads.

use std::process::Command;

use serde_json::{Value, json};

use crate::fake_head::{FakeHead, ReceivedRequest, Response};
use crate::support::{Home, Output};

fn file(name: &str, kind: &str, size: u64) -> Value {
    json!({"name": name, "kind": kind, "size_bytes": size, "mode": "0640",
        "modified_at": "2026-11-01T10:00:00Z"})
}

/// A response with a file or a range of it, and its entity tag.
fn piece(status: u16, tag: &str, text: &str) -> Response {
    Response::Complete {
        status,
        headers: vec![("ETag", format!("\"{tag}\""))],
        body: text.into(),
    }
}

/// A response that is interrupted.
fn truncated(tag: &str, text: &str) -> Response {
    Response::Truncated {
        headers: vec![("ETag", format!("\"{tag}\""))],
        body: text.into(),
    }
}

/// Files that goctl itself creates in a home directory.
const CONFIG_FILES: [&str; 3] = ["config.toml", "credentials.toml", "last-heads.toml"];

/// All other files in a home directory.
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
    let mut link = file("latest", "link", 0);
    link["target"] = json!("../\u{1b}[2Jout");
    let head = FakeHead::new(move |_, request| {
        let page = if request.path.contains("cursor=d") {
            json!({"attempt": "7_0#1", "node": "n1", "items": [link, file("pipe", "other", 0)]})
        } else {
            json!({"attempt": "7_0#1", "node": "n1", "next_cursor": "d",
                "items": [file("a.sam", "file", 5_242_880), file("d", "directory", 4_096)]})
        };
        Response::json(200, &page)
    });
    let home = Home::with_heads(&[&head.url()]);
    let args = [
        "files",
        "ls",
        "7",
        "work/results/",
        "--columns",
        "name,size,mode",
    ];
    let expected = "\
NAME                  SIZE  MODE
a.sam                   5M  0640
d/                          0640
latest -> ../ [2Jout        0640
pipe                        0640
";
    assert_eq!(home.run(&args).success(), expected);
    let requests: Vec<String> = head
        .requests()
        .iter()
        .map(|request| request.path.clone())
        .collect();
    let path = "/jobs/7/files?path=work%2Fresults";
    assert_eq!(requests[0], path);
    assert!(requests[1].contains("cursor=d") && requests[1].contains("path=work%2Fresults"));
    let json: Value =
        serde_json::from_str(home.run(&["files", "ls", "7", "-o", "json"]).success()).unwrap();
    assert_eq!(json.as_array().unwrap().len(), 4);
    assert_eq!(json[0], file("a.sam", "file", 5_242_880));
    let names = home.run(&["files", "ls", "7", "--attempt", "2", "-o", "name"]);
    assert_eq!(names.success().lines().next(), Some("a.sam"));
    assert!(head.requests().last().unwrap().path.contains("attempt=2"));
}

#[test]
fn download_does_not_overwrite_files() {
    let head = FakeHead::new(|_, _| piece(200, "ab", "text\n"));
    let home = Home::with_heads(&[&head.url()]);
    let output = home.run(&["files", "get", "7", "work/out.txt"]);
    assert_eq!(
        (output.success(), output.stderr.as_str()),
        ("", "out.txt: 5 bytes\n")
    );
    assert_eq!(home.read("out.txt"), "text\n");
    assert_eq!(
        head.requests()[0].path,
        "/jobs/7/files/content?path=work%2Fout.txt"
    );
    let again = home.run(&["files", "get", "7", "work/out.txt"]);
    again.assert_exit(1, &["out.txt already exists", "use --force"]);
    assert_eq!(head.requests().len(), 1, "no request must be sent");
    home.write("out.txt", "old");
    home.run(&["files", "get", "7", "work/out.txt", "-f"])
        .success();
    assert_eq!(home.read("out.txt"), "text\n");
    std::fs::create_dir(home.path("dir")).unwrap();
    home.run(&["files", "get", "7", "work/out.txt", "dir"])
        .success();
    assert_eq!(home.read("dir/out.txt"), "text\n");
    let shown = home.run(&["files", "get", "7", "work/out.txt", "-"]);
    assert_eq!((shown.success(), shown.stderr.as_str()), ("text\n", ""));
    assert_eq!(left(&home), ["dir", "out.txt"]);
}

/// The headers of a range request.
fn rest_of(request: &ReceivedRequest) -> (Option<&str>, Option<&str>) {
    (request.header("Range"), request.header("If-Range"))
}

#[test]
fn interrupted_download_resumes() {
    let head = FakeHead::new(|before, _| match before {
        0 => truncated("ab12", "01234"),
        1 => Response::problem(502, "NODE_UNREACHABLE", "n1: no session"),
        2 => Response::Close,
        _ => piece(206, "ab12", "56789"),
    });
    let home = Home::with_heads(&[&head.url()]);
    home.run(&["files", "get", "7", "work/out"]).success();
    assert_eq!(home.read("out"), "0123456789");
    assert_eq!(left(&home), ["out"]);
    let requests = head.requests();
    assert_eq!(rest_of(&requests[0]), (None, None));
    for request in &requests[1..] {
        assert_eq!(rest_of(request), (Some("bytes=5-"), Some("\"ab12\"")));
    }
}

#[test]
fn partial_download_is_resumed_by_a_later_command() {
    let head = FakeHead::new(|_, _| piece(206, "ab12", "56789"));
    let home = Home::with_heads(&[&head.url()]);
    home.write("out.ab12.part", "01234");
    home.write("out.txt.part", "no part of it");
    home.run(&["files", "get", "7", "work/out"]).success();
    assert_eq!(home.read("out"), "0123456789");
    assert_eq!(rest_of(&head.requests()[0]).0, Some("bytes=5-"));
    assert_eq!(left(&home), ["out", "out.txt.part"]);
}

#[test]
fn versions_of_a_file_are_never_mixed() {
    let head = FakeHead::new(|before, _| match before {
        0 => truncated("aa", "old old"),
        _ => piece(200, "bb", "new"),
    });
    let home = Home::with_heads(&[&head.url()]);
    home.run(&["files", "get", "7", "work/out"]).success();
    assert_eq!(home.read("out"), "new");
    assert_eq!(left(&home), ["out"]);
    // The file has become shorter.
    let head = FakeHead::new(|_, request| match request.header("Range") {
        Some(_) => Response::problem(416, "RANGE_NOT_SATISFIABLE", "Range: the file has 3 bytes"),
        None => piece(200, "bb", "new"),
    });
    let home = Home::with_heads(&[&head.url()]);
    home.write("out.bb.part", "much longer");
    home.run(&["files", "get", "7", "work/out"]).success();
    assert_eq!(home.read("out"), "new");
    assert_eq!(left(&home), ["out"]);
}

#[test]
fn constantly_changing_file_fails() {
    let head =
        FakeHead::new(|before, _| truncated(&format!("{before:x}"), &"x".repeat(100 + before)));
    let home = Home::with_heads(&[&head.url()]);
    let output = home.run(&["files", "get", "7", "work/out"]);
    output.assert_exit(1, &["keeps changing", "after the job has finished"]);
    assert!(!home.path("out").exists(), "{:?}", left(&home));
    assert!(
        head.requests().len() < 10,
        "{} requests",
        head.requests().len()
    );
}

#[test]
fn permanent_errors_are_not_retried() {
    let cases = [
        (404, "FILE_NOT_FOUND", "`work/out`: no such file", 3),
        (403, "FORBIDDEN", "`work/out`: not allowed", 5),
        (409, "NOT_A_FILE", "`work/out` is a link", 2),
        (422, "INVALID", "`..`: is no path", 2),
    ];
    for (status, code, detail, exit) in cases {
        let head = FakeHead::new(move |_, _| Response::problem(status, code, detail));
        let home = Home::with_heads(&[&head.url()]);
        let output = home.run(&["files", "get", "7", "work/out", "-o", "json"]);
        assert_eq!(
            (output.code, output.stdout.as_str()),
            (exit, ""),
            "{output:?}"
        );
        assert_eq!(output.error()["code"], code);
        assert_eq!(output.error()["message"], detail);
        assert_eq!(head.requests().len(), 1);
        assert_eq!(left(&home), [""; 0]);
    }
}

#[test]
fn interrupted_download_to_stdout_fails() {
    let head = FakeHead::new(|_, _| truncated("ab", "01234"));
    let home = Home::with_heads(&[&head.url()]);
    let output = home.run(&["files", "get", "7", "work/out", "-"]);
    assert_eq!(output.stdout, "01234");
    output.assert_exit(7, &["response interrupted"]);
    assert_eq!(
        head.requests().len(),
        1,
        "must not be retried after partial output"
    );
    assert_eq!(left(&home), [""; 0]);
}

#[test]
fn archive_is_complete_or_absent() {
    let head = FakeHead::new(|_, _| piece(200, "", "packed"));
    let home = Home::with_heads(&[&head.url()]);
    let output = home.run(&["files", "archive", "7"]);
    assert_eq!(
        (output.success(), output.stderr.as_str()),
        ("", "job-7.tar.gz: 6 bytes\n")
    );
    for (to, format) in [("a.tar", "tar"), ("a.TGZ", "tar.gz"), ("a.zip", "zip")] {
        home.run(&["files", "archive", "7", "work/", "--to", to])
            .success();
        let request = head.requests().pop().unwrap().path;
        let query = format!("/jobs/7/files/archive?format={format}&path=work");
        assert_eq!(request, query);
        assert_eq!(home.read(to), "packed");
    }
    let shown = home.run(&["files", "archive", "7", "--to", "-"]);
    assert_eq!(shown.success(), "packed");
    let kind = home.run(&["files", "archive", "7", "--to", "a.rar"]);
    kind.assert_exit(2, &["unknown archive format", ".tar.gz, .tar or .zip"]);
    assert_eq!(left(&home), ["a.TGZ", "a.tar", "a.zip", "job-7.tar.gz"]);

    let head = FakeHead::new(|_, _| truncated("", "pack"));
    let home = Home::with_heads(&[&head.url()]);
    home.write("a.zip", "of yesterday");
    let output = home.run(&["files", "archive", "7", "--to", "a.zip", "--force"]);
    output.assert_exit(7, &["response interrupted", "archives cannot be resumed"]);
    assert_eq!(home.read("a.zip"), "of yesterday");
    assert_eq!(left(&home), ["a.zip"]);
}

/// Interrupts a download after this number of requests, and returns its output.
fn interrupted(home: &Home, head: &FakeHead, args: &[&str], request: usize) -> Output {
    let child = home.command(args).spawn().unwrap();
    while head.requests().len() < request {
        std::thread::yield_now();
    }
    let pid = child.id().to_string();
    let sent = Command::new("kill").args(["-INT", &pid]).status().unwrap();
    assert!(sent.success());
    let output = child.wait_with_output().unwrap();
    Output {
        code: output.status.code().unwrap_or(-1),
        stdout: String::from_utf8(output.stdout).unwrap(),
        stderr: String::from_utf8(output.stderr).unwrap(),
    }
}

#[test]
fn interrupt_keeps_partial_files_but_not_archives() {
    let slow = |before: usize, _: &ReceivedRequest| match before {
        0 => truncated("ab12", "01234"),
        _ => Response::Hang,
    };
    let head = FakeHead::new(slow);
    let home = Home::with_heads(&[&head.url()]);
    let output = interrupted(&home, &head, &["files", "get", "7", "work/out"], 2);
    output.assert_exit(130, &["download interrupted", "to resume"]);
    assert_eq!(left(&home), ["out.ab12.part"]);
    assert_eq!(home.read("out.ab12.part"), "01234");

    let head = FakeHead::new(|_, _| Response::Hang);
    let home = Home::with_heads(&[&head.url()]);
    let args = ["files", "archive", "7", "--to", "a.tar"];
    let output = interrupted(&home, &head, &args, 1);
    output.assert_exit(130, &["download interrupted", "partial file was removed"]);
    assert_eq!(left(&home), [""; 0]);
}

#[test]
fn upload_defaults_to_the_work_directory() {
    let head = FakeHead::new(|_, request| {
        let path = request
            .path
            .split("path=")
            .nth(1)
            .unwrap()
            .replace("%2F", "/");
        let path = path.replace("%5C", "\\");
        let bytes = request.body.len();
        Response::json(
            200,
            &json!({"attempt": "7_0#1", "path": path, "bytes": bytes}),
        )
    });
    let home = Home::with_heads(&[&head.url()]);
    home.write("more.txt", "some text");
    let output = home.run(&["files", "put", "7", "more.txt"]);
    assert_eq!(
        (output.success(), output.stderr.as_str()),
        ("", "work/more.txt: 9 bytes\n")
    );
    let deep = home.run(&[
        "files",
        "put",
        "7",
        "more.txt",
        "work/a/b",
        "--attempt",
        "1",
    ]);
    assert!(deep.stderr.contains("work/a/b: 9"), "{deep:?}");
    home.write("back\\slash", "");
    let odd = home.run(&["files", "put", "7", "back\\slash"]);
    assert!(odd.stderr.contains("work/back\\x5cslash: 0"), "{odd:?}");
    let requests = head.requests();
    assert_eq!(requests[0].route(), "PUT /jobs/7/files/content");
    assert_eq!(requests[0].body, "some text");
    assert_eq!(
        requests[0].header("Content-Type"),
        Some("application/octet-stream")
    );
    assert!(requests[1].path.contains("attempt=1"));
}

#[test]
fn invalid_uploads_are_rejected_locally() {
    let head = FakeHead::new(|_, _| Response::Close);
    let home = Home::with_heads(&[&head.url()]);
    std::fs::create_dir(home.path("dir")).unwrap();
    let cases: [(&[&str], i32, &[&str]); 3] = [
        (
            &["files", "put", "7", "dir"],
            2,
            &["dir is not a regular file", "tar czf"],
        ),
        (
            &["files", "put", "7", "missing"],
            1,
            &["missing: No such file"],
        ),
        (&["files", "put", "all", "dir"], 2, &["all"]),
    ];
    for (args, code, words) in cases {
        home.run(args).assert_exit(code, words);
    }
    assert_eq!(head.calls(), [""; 0]);
    let full = FakeHead::new(|_, _| Response::problem(507, "DISK_FULL", "n1: no room"));
    let home = Home::with_heads(&[&full.url()]);
    home.write("more.txt", "some text");
    home.run(&["files", "put", "7", "more.txt"])
        .assert_exit(1, &["n1: no room", "DISK_FULL"]);
}

#[test]
fn upload_fails_over_to_another_head() {
    let head = FakeHead::new(|_, request| {
        let bytes = request.body.len();
        Response::json(
            200,
            &json!({"attempt": "7_0#1", "path": "work/a", "bytes": bytes}),
        )
    });
    let failing = FakeHead::new(|_, _| Response::Close);
    let home = Home::with_heads(&[&FakeHead::unreachable_url(), &failing.url(), &head.url()]);
    home.write("a", "some text");
    home.run(&["files", "put", "7", "a"]).success();
    assert_eq!((failing.requests().len(), head.requests().len()), (1, 1));
    assert_eq!(head.requests()[0].body, "some text");
}

#[test]
fn files_and_directories_can_be_removed() {
    let head = FakeHead::new(|before, _| match before {
        0 => Response::Complete {
            status: 204,
            headers: Vec::new(),
            body: Vec::new(),
        },
        _ => Response::problem(404, "FILE_NOT_FOUND", "`work/scratch`: no such file"),
    });
    let home = Home::with_heads(&[&head.url()]);
    let output = home.run(&["files", "rm", "7", "work/scratch/"]);
    assert_eq!((output.success(), output.stderr.as_str()), ("", ""));
    assert_eq!(head.requests()[0].route(), "DELETE /jobs/7/files/content");
    assert!(head.requests()[0].path.ends_with("path=work%2Fscratch"));
    home.run(&["files", "rm", "7", "work/scratch"])
        .assert_exit(3, &["no such file"]);
}

#[test]
fn download_of_a_directory_suggests_an_archive() {
    let head =
        FakeHead::new(|_, _| Response::problem(409, "IS_A_DIRECTORY", "`work` is a directory"));
    let home = Home::with_heads(&[&head.url()]);
    let output = home.run(&["files", "get", "7", "work"]);
    output.assert_exit(
        2,
        &["hint: download it as an archive: goctl files archive 7 work"],
    );
}
