//! Checks that the OpenAPI document matches the checked-in file and the served routes.

use std::collections::BTreeSet;

use axum::body::Body;
use serde_json::Value;

use crate::support::{TestHead, request};

const REGENERATE: &str = "make reference";
/// Paths that need no token. All others must reject requests without one.
const PUBLIC: [&str; 10] = [
    "/cluster",
    "/livez",
    "/login",
    "/login-methods",
    "/login:begin",
    "/login:code",
    "/login:device",
    "/login:finish",
    "/openapi.json",
    "/readyz",
];

pub fn document() -> Value {
    serde_json::from_str(&api::openapi_text()).unwrap()
}

/// Returns all operations: path without the API prefix, method, and description.
pub fn operations(document: &Value) -> Vec<(String, String, &Value)> {
    let paths = document["paths"].as_object().unwrap();
    let operations = paths.iter().flat_map(|(path, item)| {
        let path = path.strip_prefix(api_types::PREFIX).unwrap();
        let item = item.as_object().unwrap();
        item.iter()
            .map(move |(method, operation)| (path.to_owned(), method.to_uppercase(), operation))
    });
    operations.collect()
}

/// Replaces path parameters with values.
fn fill_path(path: &str) -> String {
    path.replace("{id}", "1")
        .replace("{node}", "n1")
        .replace("{name}", "x")
}

#[tokio::test]
async fn served_document_matches_the_checked_in_file() {
    let head = TestHead::new().await;
    let served = head
        .send(request("GET", "/openapi.json").body(Body::empty()).unwrap())
        .await;
    assert_eq!(served.header("content-type"), Some("application/json"));
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/openapi.json");
    if std::env::var("GOLDEN").is_ok_and(|mode| mode == "write") {
        std::fs::write(path, &served.body).unwrap();
    }
    let checked_in = std::fs::read(path).unwrap_or_default();
    assert!(
        served.body == checked_in,
        "docs/openapi.json is out of date, run\n  {REGENERATE}"
    );
    assert!(
        served.json()["openapi"]
            .as_str()
            .unwrap()
            .starts_with("3.1")
    );
}

#[tokio::test]
async fn documented_operations_are_exactly_the_served_ones() {
    let head = TestHead::new().await;
    let token = head.token("admin").await;
    let document = document();
    let operations = operations(&document);
    let paths: BTreeSet<&str> = operations.iter().map(|(path, ..)| &**path).collect();
    assert!(paths.len() >= 30, "{} paths", paths.len());
    for path in paths {
        for method in ["GET", "PUT", "POST", "DELETE", "PATCH"] {
            let request = request(method, &fill_path(path))
                .header("Authorization", format!("Bearer {token}"));
            let served = head
                .send_for_status(request.body(Body::empty()).unwrap())
                .await;
            let unknown = served.0 == 405 || served.1 == "no such path";
            let documented = operations
                .iter()
                .any(|(known, by, _)| known == path && by == method);
            assert_eq!(!unknown, documented, "{method} {path}: {served:?}");
            if path == "/logout" && method == "POST" {
                restore_token(&head, &token).await;
            }
        }
    }
}

/// Creates the token again after the tested logout has revoked it.
async fn restore_token(head: &TestHead, text: &str) {
    let (id, secret) = text.strip_prefix("god_").unwrap().split_once('_').unwrap();
    head.apply(model::command::Command::CreateToken(model::users::Token {
        id: model::users::TokenId(id.into()),
        hash: api::credentials::digest(secret),
        user: "admin".into(),
        expires_at: model::Timestamp(u64::MAX),
        scopes: model::users::Scope::ALL.into(),
        ..model::users::Token::default()
    }))
    .await;
}

#[tokio::test]
async fn operation_documents_its_summary_and_errors() {
    let document = document();
    let mut public = Vec::new();
    for (path, method, operation) in operations(&document) {
        assert!(
            operation["summary"].is_string(),
            "{method} {path} has no summary"
        );
        let responses = operation["responses"].as_object().unwrap();
        let mut required = vec!["503", "default"];
        if operation["security"].as_array().unwrap().is_empty() {
            public.push(path.clone());
        } else {
            required.extend(["401", "403"]);
        }
        if operation["requestBody"].is_object() {
            required.extend(["400", "408", "413", "415", "422"]);
        }
        if path.contains('{') {
            required.extend(["400", "404"]);
        }
        for status in required {
            assert!(
                responses.contains_key(status),
                "{method} {path} does not document status {status}"
            );
        }
        for (status, response) in responses {
            let is_success =
                status.starts_with(['1', '2']) || (&*path, &**status) == ("/readyz", "503");
            let problem =
                resolve(&document, response)["content"][api_types::problem::MEDIA_TYPE].clone();
            assert_ne!(is_success, problem.is_object(), "{method} {path} {status}");
        }
    }
    public.sort();
    assert_eq!(public, PUBLIC);
}

#[tokio::test]
async fn only_public_paths_work_without_a_token() {
    let head = TestHead::new().await;
    let document = document();
    let before = head.store.proposals();
    for (path, method, _) in operations(&document) {
        if PUBLIC.contains(&path.as_str()) {
            continue;
        }
        for token in [None, Some("Bearer god_0000"), Some("Basic YTpi")] {
            let mut request = request(&method, &fill_path(&path));
            if let Some(token) = token {
                request = request.header("Authorization", token);
            }
            let response = head.send(request.body(Body::empty()).unwrap()).await;
            response.problem(401, "UNAUTHENTICATED");
            assert_eq!(
                response.header("WWW-Authenticate"),
                Some("Bearer"),
                "{method} {path}"
            );
        }
    }
    assert_eq!(head.store.proposals(), before);
}

fn resolve<'a>(document: &'a Value, value: &'a Value) -> &'a Value {
    match value["$ref"].as_str() {
        Some(reference) => document
            .pointer(reference.strip_prefix('#').unwrap())
            .unwrap(),
        None => value,
    }
}

/// Calls `visit` for every JSON object in the document.
fn walk(value: &Value, visit: &mut dyn FnMut(&serde_json::Map<String, Value>)) {
    match value {
        Value::Object(object) => {
            visit(object);
            object.values().for_each(|value| walk(value, visit));
        }
        Value::Array(list) => list.iter().for_each(|value| walk(value, visit)),
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => {}
    }
}

#[tokio::test]
async fn references_and_ids_and_parameters_are_consistent() {
    let document = document();
    // Messages of a WebSocket are the body of no operation.
    let messages = ["SessionRequest", "ClientMessage"];
    let mut used = BTreeSet::from(messages.map(|name| format!("#/components/schemas/{name}")));
    walk(&document, &mut |object| {
        if let Some(Value::String(reference)) = object.get("$ref") {
            let target = document.pointer(reference.strip_prefix('#').unwrap());
            assert!(
                target.is_some_and(Value::is_object),
                "{reference} does not exist"
            );
            used.insert(reference.clone());
        }
    });
    for kind in ["schemas", "responses"] {
        for name in document["components"][kind].as_object().unwrap().keys() {
            let reference = format!("#/components/{kind}/{name}");
            assert!(used.contains(&reference), "{reference} is not used");
        }
    }
    let mut ids = BTreeSet::new();
    for (path, method, operation) in operations(&document) {
        let id = operation["operationId"].as_str().unwrap();
        assert!(ids.insert(id), "duplicate operationId {id}");
        let parameters = operation["parameters"]
            .as_array()
            .cloned()
            .unwrap_or_default();
        let mut names = BTreeSet::new();
        for parameter in &parameters {
            let key = (
                parameter["in"].as_str().unwrap(),
                parameter["name"].as_str().unwrap(),
            );
            assert!(parameter["schema"].is_object(), "{method} {path}: {key:?}");
            assert!(names.insert(key), "{method} {path}: duplicate {key:?}");
            let in_path = key.0 == "path";
            assert_eq!(
                in_path,
                path.contains(&format!("{{{}}}", key.1)),
                "{method} {path}: {key:?}"
            );
            assert!(
                !in_path || parameter["required"] == true,
                "{method} {path}: {key:?}"
            );
        }
        let path_parameters = path.matches('{').count();
        assert_eq!(
            path_parameters,
            names.iter().filter(|key| key.0 == "path").count(),
            "{method} {path}"
        );
        for (status, response) in operation["responses"].as_object().unwrap() {
            let text = &resolve(&document, response)["description"];
            assert!(
                text.is_string(),
                "{method} {path}: {status} has no description"
            );
        }
    }
}

/// An ignored misspelled field would be like an omitted one, for example a limit that is not set.
#[test]
fn request_bodies_reject_unknown_fields() {
    let document = document();
    let mut queue = Vec::new();
    for (_, _, operation) in operations(&document) {
        queue.push(operation["requestBody"].clone());
    }
    let mut seen = BTreeSet::new();
    while let Some(value) = queue.pop() {
        walk(&value, &mut |object| {
            let Some(Value::String(reference)) = object.get("$ref") else {
                return;
            };
            if seen.insert(reference.clone()) {
                let schema = document.pointer(reference.strip_prefix('#').unwrap());
                queue.push(schema.unwrap().clone());
            }
        });
    }
    assert!(seen.len() > 30, "{seen:?}");
    for reference in seen {
        let schema = document.pointer(reference.strip_prefix('#').unwrap());
        let schema = schema.unwrap();
        let closed = schema["additionalProperties"] == false || schema["type"] == "string";
        assert!(closed, "{reference} accepts unknown fields");
    }
}
