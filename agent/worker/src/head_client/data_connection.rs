//! The second connection with a head, which carries the head's requests. It is opened when the head
//! asks for it, and closed by the head when it is idle.

use std::sync::Arc;

use model::NodeId;
use tokio::task::JoinSet;
use transport::{Protocol, TransportError};

use super::client::HeadClient;
use super::requests;

/// Connects, and handles requests until the connection ends.
pub(super) async fn run(client: Arc<HeadClient>, head: NodeId, addr: String) {
    if let Err(error) = serve(&client, head, &addr).await {
        tracing::debug!(%head, addr, %error, "data connection ended");
    }
}

async fn serve(client: &Arc<HeadClient>, head: NodeId, addr: &str) -> Result<(), TransportError> {
    let connection = client.endpoint.connect(addr, Some(head), Protocol::Data);
    let connection = connection.await?;
    let mut requests = JoinSet::new();
    loop {
        tokio::select! {
            stream = connection.accept() => {
                requests.spawn(requests::handle(client.clone(), stream?));
            }
            Some(_) = requests.join_next() => {}
        }
    }
}
