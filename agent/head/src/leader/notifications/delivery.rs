//! One delivery of a message: its address, read from the current state, and why it can fail.

use model::State;
use model::notifications::{Message, Recipient};
use model::users::UserName;
use model::users::secret::{Secret, SecretKind};
use transport::message::SecretBytes;
use transport::tls::SecretCipher;

/// Why a delivery failed. The text is logged and shown to users. It contains no password, key or
/// path of a URL.
#[derive(Clone, Debug)]
pub(super) enum DeliveryError {
    /// A later delivery may succeed.
    Retryable(String),
    /// The message is dropped.
    Permanent(String),
}

/// The address of a recipient.
pub(super) enum Target {
    Mail(String),
    Webhook { url: String, key: SecretBytes },
}

/// A message with all that is needed to send it.
pub(super) struct Delivery {
    /// The name of the cluster.
    pub(super) cluster: String,
    /// The owner of the jobs.
    pub(super) user: UserName,
    pub(super) recipient: Recipient,
    pub(super) target: Result<Target, DeliveryError>,
    pub(super) message: Message,
}

impl Delivery {
    pub(super) fn new(
        state: &State,
        cipher: Option<&SecretCipher>,
        user: &UserName,
        recipient: &Recipient,
        message: &Message,
    ) -> Delivery {
        let target = target(state, cipher, user, recipient);
        Delivery {
            cluster: state.meta().name.clone(),
            user: user.clone(),
            recipient: recipient.clone(),
            target: target.map_err(|reason| DeliveryError::Permanent(reason.into())),
            message: message.clone(),
        }
    }
}

fn target(
    state: &State,
    cipher: Option<&SecretCipher>,
    user: &UserName,
    recipient: &Recipient,
) -> Result<Target, &'static str> {
    let user = state.user(&user.0).filter(|user| !user.disabled);
    let user = user.ok_or("the user is disabled")?;
    match recipient {
        Recipient::Account => Ok(Target::Mail(user.mail.clone())),
        Recipient::Mail(address) if state.policy().notifications.allows_mail_to(address) => {
            Ok(Target::Mail(address.clone()))
        }
        Recipient::Mail(_) => Err("the domain is no longer allowed"),
        Recipient::Webhook(owner, name) => {
            let secret = state.secret(owner, name).ok_or("the secret was removed")?;
            let SecretKind::Webhook { url } = &secret.kind else {
                return Err("the secret no longer has a webhook");
            };
            let aad = Secret::aad(owner, name);
            let key = cipher.and_then(|cipher| cipher.decrypt_for(&aad, &secret.ciphertext));
            Ok(Target::Webhook {
                url: url.clone(),
                key: SecretBytes(key.ok_or("cannot decrypt the key: set it again")?),
            })
        }
    }
}
