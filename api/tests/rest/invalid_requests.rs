//! Table-driven tests of invalid requests: `invalid_requests.txt`, `invalid_scheduling.txt`, and
//! `privileged_jobs.txt` with jobs that ask for more privileges than allowed. One paragraph is one
//! case.
//!
//! Each case must return the expected code and field with a hint, leave the state unchanged, and
//! leave the server responsive.

use axum::body::Body;
use axum::http::Request;
use model::cluster::policy::Volume;
use model::command::{Command, PutUser, RevokeToken};
use model::projects::AccessList;
use model::store::ReplicatedStore;
use model::users::Role;

use crate::support::{NOW, TestHead, request};

const TABLES: [&str; 3] = [
    include_str!("invalid_requests.txt"),
    include_str!("invalid_scheduling.txt"),
    include_str!("privileged_jobs.txt"),
];

/// One paragraph: a comment as name, then user, method and path, headers, body, and `=>` the
/// response.
#[derive(Debug, Default)]
struct Case {
    name: String,
    user: String,
    method: String,
    path: String,
    headers: Vec<(String, String)>,
    body: Vec<u8>,
    status: u16,
    code: String,
    field: Option<String>,
}

fn cases(names: &[(&str, String)]) -> Vec<Case> {
    let paragraphs = TABLES.iter().flat_map(|table| table.split("\n\n"));
    let paragraphs = paragraphs.map(str::trim);
    let cases = paragraphs.filter(|text| text.starts_with('#'));
    cases.map(|text| case(text, names)).collect()
}

fn case(text: &str, names: &[(&str, String)]) -> Case {
    let mut text = text.to_owned();
    for (name, value) in names {
        text = text.replace(name, value);
    }
    let mut case = Case::default();
    for line in text.lines() {
        if let Some(name) = line.strip_prefix("# ") {
            case.name = name.into();
        } else if let Some(response) = line.strip_prefix("=> ") {
            let mut words = response.split_whitespace().map(str::to_owned);
            case.status = words.next().unwrap().parse().unwrap();
            case.code = words.next().unwrap();
            case.field = words
                .next()
                .map(|field| String::from_utf8(expand(&field)).unwrap());
        } else if case.user.is_empty() {
            let words: Vec<&str> = line.split_whitespace().collect();
            let [user, method, path] = words[..] else {
                panic!("`{line}` is not `USER METHOD PATH`");
            };
            (case.user, case.method) = (user.into(), method.into());
            case.path = String::from_utf8(expand(path)).unwrap();
        } else if let Some(header) = line.strip_prefix("~ ") {
            let (name, value) = header.split_once(": ").unwrap();
            let value = String::from_utf8(expand(value)).unwrap();
            case.headers.push((name.into(), value));
        } else {
            case.body.extend(expand(line));
        }
    }
    assert!(case.status > 0, "`{}` has no `=>` line", case.name);
    case
}

/// Expands `<text*3>` to `texttexttext`, and `<0xff*1>` to the byte 0xff.
fn expand(text: &str) -> Vec<u8> {
    let mut out = Vec::new();
    let mut rest = text;
    while let Some((before, after)) = rest.split_once('<') {
        let (inner, tail) = after.split_once('>').unwrap();
        let (unit, count) = inner.rsplit_once('*').unwrap();
        out.extend(before.as_bytes());
        let unit = match unit.strip_prefix("0x") {
            Some(hex) => vec![u8::from_str_radix(hex, 16).unwrap()],
            None => unit.as_bytes().to_vec(),
        };
        out.extend(unit.repeat(count.parse().unwrap()));
        rest = tail;
    }
    out.extend(rest.as_bytes());
    out
}

impl Case {
    fn request(&self, token: Option<&String>) -> Request<Body> {
        let mut request = match self.path.strip_prefix('!') {
            Some(raw) => Request::builder().method(&*self.method).uri(raw),
            None => request(&self.method, &self.path),
        };
        let has_header = |name: &str| self.headers.iter().any(|(header, _)| header == name);
        if let Some(token) = token.filter(|_| !has_header("Authorization")) {
            request = request.header("Authorization", format!("Bearer {token}"));
        }
        if !self.body.is_empty() && !has_header("Content-Type") {
            request = request.header("Content-Type", "application/json");
        }
        for (name, value) in &self.headers {
            request = request.header(name, value.as_bytes());
        }
        request.body(Body::from(self.body.clone())).unwrap()
    }
}

/// Prepares a running job 1 and a finished job 2 of alice, a job 3 of bob, and the used key `used`.
async fn prepare(head: &TestHead) {
    let running = head.submit("alice").await;
    head.start(running).await;
    let finished = head.submit("alice").await;
    head.run(finished, 0).await;
    head.submit("bob").await;
    let volume = Volume {
        name: "data".into(),
        host_path: "/srv/data".into(),
        mount_path: "/data".into(),
        writable: false,
        access: AccessList::everyone(),
        nodes: Default::default(),
    };
    head.apply(Command::PutVolume(volume)).await;
    let token = head.token("alice").await;
    let body = r#"{"argv":["true"],"image":"debian:12"}"#;
    let with_key = request("POST", "/jobs")
        .header("Authorization", format!("Bearer {token}"))
        .header("Idempotency-Key", "used");
    head.send(with_key.body(body.into()).unwrap())
        .await
        .expect(201);
}

/// Creates invalid tokens; returns them with their placeholders in the table.
async fn bad_tokens(head: &TestHead) -> Vec<(&'static str, String)> {
    let expired = head.token_until("alice", NOW).await;
    let revoked = head.token("alice").await;
    let id = revoked["god_".len()..].split('_').next().unwrap();
    let (id, user) = (model::users::TokenId(id.into()), None);
    head.apply(Command::RevokeToken(RevokeToken { id, user }))
        .await;
    let disabled = head.token("eve").await;
    disable_eve(head, true).await;
    let valid = head.token("alice").await;
    let wrong_secret = format!("{}{}", &valid[..valid.len() - 2], "__");
    vec![
        ("$expired", expired),
        ("$revoked", revoked),
        ("$disabled", disabled),
        ("$wrong", wrong_secret),
    ]
}

async fn disable_eve(head: &TestHead, disabled: bool) {
    let put = PutUser {
        name: "eve".into(),
        role: Role::User,
        disabled,
        ..PutUser::default()
    };
    head.apply(Command::PutUser(put)).await;
}

#[tokio::test]
async fn every_invalid_request_is_explained_and_changes_nothing() {
    let head = TestHead::new().await;
    prepare(&head).await;
    disable_eve(&head, false).await;
    let mut names = bad_tokens(&head).await;
    let first_page = head
        .request("alice", "GET", "/jobs?limit=1", "")
        .await
        .expect(200);
    names.push((
        "$cursor",
        first_page["next_cursor"].as_str().unwrap().into(),
    ));
    names.push(("$words", [r#""<a*131071>""#; 9].join(",")));
    names.push(("$megabytes", [r#"{"script":"<x*1048000>"}"#; 9].join(",")));
    let mut tokens = std::collections::HashMap::new();
    for user in ["alice", "bob", "op", "admin"] {
        tokens.insert(user, head.token(user).await);
    }
    let before = head.store.dump();
    let cases = cases(&names);
    assert!(cases.len() >= 230, "only {} cases", cases.len());
    for case in cases {
        let token = tokens.get(&*case.user);
        assert!(
            token.is_some() || case.user == "anonymous",
            "unknown user `{}`",
            case.user
        );
        let response = head.send(case.request(token)).await;
        let body = String::from_utf8_lossy(&response.body).into_owned();
        println!("{}: {:.300}", case.name, body);
        let problem = response.problem(case.status, &case.code);
        assert_eq!(problem.field, case.field, "{}: {body}", case.name);
        let has_hints = problem.errors.iter().all(|error| !error.hint.is_empty());
        assert!(has_hints, "{}: {body}", case.name);
        let retry = response.header("retry-after").is_some();
        assert_eq!(
            retry,
            matches!(case.status, 429 | 502 | 503),
            "{}",
            case.name
        );
        assert_eq!(head.store.dump(), before, "{} changed the state", case.name);
        let health = head
            .send(request("GET", "/livez").body(Body::empty()).unwrap())
            .await;
        assert_eq!(health.status, 200, "after {}", case.name);
    }
    let after = head
        .request("alice", "GET", "/jobs/1", "")
        .await
        .expect(200);
    assert_eq!(after["state"], "running");
    assert_eq!(head.store.read().now(), NOW);
}

#[tokio::test]
async fn all_errors_of_a_job_are_reported_together() {
    let head = TestHead::new().await;
    let body = r#"{"argv":["true"],"image":"no image","cpu":0,"memory_bytes":1,"tags":[""]}"#;
    let response = head.request("alice", "POST", "/jobs", body).await;
    let problem = response.problem(422, "INVALID");
    let mut fields: Vec<_> = problem.errors.iter().map(|error| &*error.field).collect();
    fields.sort_unstable();
    assert_eq!(fields, ["cpu", "image", "memory_bytes", "tags[0]"]);
    assert_eq!(problem.field.as_deref(), Some(&*problem.errors[0].field));
}

#[tokio::test]
async fn number_of_reported_errors_is_limited() {
    let head = TestHead::new().await;
    let jobs = vec![r#"{"argv":["true"],"image":"no image","cpu":0}"#; 2_000].join(",");
    let body = format!(r#"{{"jobs":[{jobs}]}}"#);
    let response = head.request("alice", "POST", "/jobs:batch", &body).await;
    let problem = response.problem(422, "INVALID");
    assert_eq!(problem.errors.len(), api::limits::FIELD_ERRORS_MAX);
    assert_eq!(problem.errors[1].field, "jobs[0].cpu".to_owned());
}

#[tokio::test]
async fn account_that_got_the_id_minus_one_earlier_can_be_disabled() {
    let head = TestHead::of_version(2).await;
    let put = async |name: &str, disabled: bool| {
        let body = format!(r#"{{"uid": 4294967295, "gid": 7, "disabled": {disabled}}}"#);
        let path = format!("/users/{name}");
        head.request("admin", "PUT", &path, &body).await
    };
    assert!(put("old", false).await.status.is_success());
    head.apply(Command::SetClusterVersion(4)).await;
    put("new", false).await.problem(422, "INVALID");
    assert_eq!(put("old", true).await.expect(200)["disabled"], true);
}
