//! Counts the deliveries of this head since its start, over all its terms as leader.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};

use model::notifications::Recipient;

/// The server has accepted the message.
pub(super) const SENT: &str = "sent";
/// The delivery has failed, and will be repeated.
pub(super) const FAILED: &str = "failed";
/// The delivery has failed, and the message is given up.
pub(super) const DROPPED: &str = "dropped";

const MAIL: &str = "mail";
const WEBHOOK: &str = "webhook";

/// Numbers by channel and result.
type Counts = BTreeMap<(&'static str, &'static str), u64>;

/// The results of deliveries.
#[derive(Debug)]
pub(crate) struct DeliveryMetrics(Mutex<Counts>);

/// Every counter exists from the start, so that Prometheus sees its first increase.
impl Default for DeliveryMetrics {
    fn default() -> Self {
        let of = |channel| [SENT, FAILED, DROPPED].map(|result| ((channel, result), 0));
        DeliveryMetrics(Mutex::new(
            [MAIL, WEBHOOK].into_iter().flat_map(of).collect(),
        ))
    }
}

impl DeliveryMetrics {
    /// Returns the current values.
    pub(crate) fn read(&self) -> Counts {
        self.lock().clone()
    }

    pub(super) fn record(&self, recipient: &Recipient, result: &'static str) {
        let channel = if recipient.is_webhook() {
            WEBHOOK
        } else {
            MAIL
        };
        *self.lock().entry((channel, result)).or_default() += 1;
    }

    fn lock(&self) -> MutexGuard<'_, Counts> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
