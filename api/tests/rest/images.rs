//! Tests of the list of the images on nodes.

use model::Command;
use model::cluster::policy::ImageRule;
use model::command::RegisterNode;
use model::nodes::{NodeRole, RuntimeKind};
use model::store::ReplicatedStore;
use serde_json::json;

use crate::support::TestHead;
use crate::support::backend::BackendMode;

#[tokio::test(start_paused = true)]
async fn allowed_images_are_counted_on_the_nodes_that_respond() {
    let head = TestHead::new().await;
    for (name, size) in [("a", Some(7)), ("b", Some(5)), ("silent", None)] {
        let node = head.join(name, NodeRole::Worker).await;
        let mut info = head.store.read().node(node).unwrap().info.clone();
        info.runtime = RuntimeKind::Docker;
        head.apply(Command::RegisterNode(RegisterNode { node, info }))
            .await;
        if let Some(size) = size {
            let images = vec![
                ("docker.io/library/debian:12".into(), size),
                ("quay.io/denied/x:1".into(), size),
            ];
            head.backend.images.lock().unwrap().insert(node, images);
        }
    }
    let mut policy = head.store.read().policy().jobs.clone();
    policy.image_rules = vec![ImageRule {
        allow: true,
        pattern: "docker.io/*".into(),
    }];
    head.apply(Command::SetJobPolicy(policy)).await;
    head.request(
        "admin",
        "PUT",
        "/policy/software",
        r#"{"default_image":"python:3"}"#,
    )
    .await
    .expect(200);

    let list = async || {
        head.request("alice", "GET", "/images", "")
            .await
            .expect(200)
    };
    let items = json!([
        {"name": "debian:12", "size_bytes": 7, "nodes": 2, "default": false},
        {"name": "python:3", "nodes": 0, "default": true},
    ]);
    assert_eq!(
        list().await,
        json!({"items": items, "nodes": 3, "responding_nodes": 2})
    );
    *head.backend.mode.lock().unwrap() = BackendMode::Hang;
    assert_eq!(list().await["responding_nodes"], 0);
}
