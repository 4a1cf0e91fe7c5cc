//! One connection to each head, opened when it is needed.

use std::collections::BTreeMap;
use std::sync::Arc;

use model::NodeId;
use tokio::sync::Mutex;

use crate::{Connection, Endpoint, Protocol, TransportError};

/// The connections of one protocol.
pub struct ConnectionPool {
    endpoint: Arc<Endpoint>,
    protocol: Protocol,
    /// The inner lock is held while a connection is opened.
    connections: Mutex<BTreeMap<NodeId, Arc<Mutex<Option<Connection>>>>>,
}

impl ConnectionPool {
    /// Creates an empty pool.
    pub fn new(endpoint: Arc<Endpoint>, protocol: Protocol) -> ConnectionPool {
        ConnectionPool {
            endpoint,
            protocol,
            connections: Mutex::default(),
        }
    }

    /// Returns the open connection to a head, or a new one.
    ///
    /// # Errors
    /// As [`Endpoint::connect`].
    pub async fn get(&self, head: NodeId, address: &str) -> Result<Connection, TransportError> {
        let slot = self
            .connections
            .lock()
            .await
            .entry(head)
            .or_default()
            .clone();
        let mut slot = slot.lock().await;
        if let Some(connection) = slot.clone().filter(Connection::is_open) {
            return Ok(connection);
        }
        let connection = self
            .endpoint
            .connect(address, Some(head), self.protocol)
            .await?;
        Ok(slot.insert(connection).clone())
    }
}
