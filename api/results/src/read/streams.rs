//! The open requests of one reader to nodes, and the nodes that have failed.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::future::join_all;
use model::files::record::RecordQuery;
use model::{AttemptId, NodeId};
use tokio::time::Instant;

use super::Attempt;
use crate::cluster::Results;
use crate::error::{ErrorKind, NODE_REMOVED, ReadError};
use crate::item::Item;
use crate::node::{FileRef, NODE_TIMEOUT, NodeItems, Received, within};

/// How long failed nodes are not asked for further batches. Each try may cost a timeout.
const FAILED_INTERVAL: Duration = Duration::from_secs(30);

pub(super) struct Streams {
    results: Results,
    open: Vec<NodeItems>,
    /// The place in `open` of each requested attempt.
    places: BTreeMap<AttemptId, usize>,
    failed: BTreeMap<NodeId, (Instant, ReadError)>,
    /// How long a node may take to accept a request.
    pub(super) open_timeout: Duration,
}

impl Results {
    /// Requests files from a node, whether or not they are kept.
    pub async fn read_node(
        &self,
        file: FileRef,
        query: RecordQuery,
    ) -> Result<NodeItems, ReadError> {
        Box::pin(NodeItems::open(&*self.nodes, file, query)).await
    }
}

impl Streams {
    pub(super) fn new(results: &Results) -> Streams {
        Streams {
            results: results.clone(),
            open: Vec::new(),
            places: BTreeMap::new(),
            failed: BTreeMap::new(),
            open_timeout: 2 * NODE_TIMEOUT,
        }
    }

    /// Replaces the open requests by these, which are sent at once.
    pub(super) async fn request(&mut self, mut requests: Vec<(FileRef, RecordQuery)>) {
        self.open.clear();
        self.places.clear();
        self.failed
            .retain(|_, (at, _)| at.elapsed() < FAILED_INTERVAL);
        requests.retain(|(file, _)| !self.failed.contains_key(&file.node));
        let mut sent = Vec::new();
        for (file, query) in &requests {
            let response = self.results.read_node(file.clone(), query.clone());
            sent.push(within(self.open_timeout, response));
        }
        let responses = join_all(sent).await;
        for ((file, query), response) in requests.into_iter().zip(responses) {
            match response {
                Ok(items) => {
                    for attempt in [file.attempt].into_iter().chain(query.further) {
                        self.places.insert(attempt, self.open.len());
                    }
                    self.open.push(items);
                }
                Err(error) => drop(self.fail(file.node, error)),
            }
        }
    }

    /// The next item of an attempt; `None` at its end.
    pub(super) async fn next(&mut self, attempt: Attempt) -> Result<Option<Item>, ReadError> {
        if let Some((_, error)) = self.failed.get(&attempt.node) {
            return Err(error.clone());
        }
        let Some(place) = self.places.get(&attempt.id) else {
            return Ok(None);
        };
        match self.open[*place].next(attempt.id).await {
            Ok(Received::Item(item)) => Ok(Some(item)),
            Ok(Received::End) => Ok(None),
            Ok(Received::Failure(error)) => Err(error),
            Err(error) => Err(self.fail(attempt.node, error)),
        }
    }

    pub(super) fn must_wait(&self, attempt: AttemptId) -> bool {
        let place = self.places.get(&attempt);
        place.is_some_and(|place| self.open[*place].must_wait())
    }

    pub(super) fn is_removed(&self, node: NodeId) -> bool {
        self.results.log.state().node(node).is_none()
    }

    fn fail(&mut self, node: NodeId, error: ReadError) -> ReadError {
        let state = self.results.log.state();
        let error = match state.node(node) {
            Some(node) => error.at(&node.name),
            None if error.kind == ErrorKind::NodeUnavailable => error.kind.because(NODE_REMOVED),
            None => error.at("a removed node"),
        };
        self.failed.insert(node, (Instant::now(), error.clone()));
        error
    }
}
