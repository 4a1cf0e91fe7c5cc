//! Sends messages as mail, with one SMTP connection for each.

use std::fmt::Display;
use std::time::Duration;

use lettre::address::{Address, Envelope};
use lettre::transport::smtp::authentication::Credentials;
use lettre::transport::smtp::client::{Certificate, Tls, TlsParameters};
use lettre::transport::smtp::extension::ClientId;
use lettre::{AsyncSmtpTransport, AsyncTransport, Tokio1Executor};
use mail_builder::MessageBuilder;
use mail_builder::headers::raw::Raw;
use model::notifications::{NotificationPolicy, Smtp, SmtpSecurity};
use transport::tls::SecretCipher;

use super::delivery::{Delivery, DeliveryError};
use super::text;

/// Timeout for the whole SMTP session.
const MAIL_TIMEOUT: Duration = Duration::from_secs(60);
/// Reply codes that reject the recipient or the mail. Others, such as a failed login, are retried:
/// an administrator can correct them.
const REJECTIONS: std::ops::RangeInclusive<u16> = 550..=553;

/// Client of the mail server.
pub(super) struct Mailer {
    transport: AsyncSmtpTransport<Tokio1Executor>,
    from: Address,
}

impl Mailer {
    /// Creates a client, without connecting. Blocks while it reads the system's CA certificates.
    pub(super) fn new(
        policy: &NotificationPolicy,
        cipher: Option<&SecretCipher>,
    ) -> Result<Mailer, DeliveryError> {
        let no_server = || DeliveryError::Permanent("there is no mail server".into());
        let smtp = policy.smtp.as_ref().ok_or_else(no_server)?;
        let from: Address = smtp.from.parse().map_err(retryable)?;
        // "Dangerous" only means that TLS is not set yet.
        let mut builder = AsyncSmtpTransport::<Tokio1Executor>::builder_dangerous(&smtp.host)
            .port(smtp.port)
            .hello_name(ClientId::Domain(from.domain().into()))
            .tls(tls(smtp, &policy.ca_pem).map_err(retryable)?);
        if !smtp.login.is_empty() {
            let password = cipher.and_then(|it| it.decrypt_for(&smtp.aad(), &smtp.ciphertext));
            let password = password.and_then(|bytes| String::from_utf8(bytes).ok());
            let password = password.ok_or_else(|| retryable("cannot decrypt the password"))?;
            builder = builder.credentials(Credentials::new(smtp.login.clone(), password));
        }
        let transport = builder.build();
        Ok(Mailer { transport, from })
    }

    pub(super) async fn send(&self, to: &str, delivery: &Delivery) -> Result<(), DeliveryError> {
        let invalid = |_| DeliveryError::Permanent("the user has no valid mail address".into());
        let to: Address = to.parse().map_err(invalid)?;
        let message = &delivery.message;
        let mail = MessageBuilder::new()
            .from(self.from.to_string())
            .to(to.to_string())
            .message_id(format!("{}@{}", message.id, self.from.domain()))
            .date(message.created_at.0 / 1000)
            // RFC 3834: no automatic replies.
            .header("Auto-Submitted", Raw::new("auto-generated"))
            .subject(text::subject(&delivery.cluster, &message.digest))
            .text_body(text::body(
                &delivery.cluster,
                &delivery.user,
                &message.digest,
            ));
        let mail = mail.write_to_vec().map_err(retryable)?;
        let envelope = Envelope::new(Some(self.from.clone()), vec![to]).map_err(retryable)?;
        let sent = tokio::time::timeout(MAIL_TIMEOUT, self.transport.send_raw(&envelope, &mail));
        let sent = sent.await.map_err(|_| retryable("the server timed out"))?;
        let Err(error) = sent else {
            return Ok(());
        };
        // Servers refuse a connection or a login with the same codes as a recipient.
        let is_rejection = error
            .status()
            .is_some_and(|code| REJECTIONS.contains(&code.into()));
        let login = tokio::time::timeout(MAIL_TIMEOUT, self.transport.test_connection());
        if is_rejection && matches!(login.await, Ok(Ok(_))) {
            return Err(DeliveryError::Permanent(error.to_string()));
        }
        Err(retryable(error))
    }
}

fn tls(smtp: &Smtp, ca_pem: &str) -> Result<Tls, lettre::transport::smtp::Error> {
    let mode = match smtp.security {
        SmtpSecurity::Starttls => Tls::Required,
        SmtpSecurity::Tls => Tls::Wrapper,
        SmtpSecurity::None => return Ok(Tls::None),
    };
    let mut parameters = TlsParameters::builder(smtp.host.clone());
    if !ca_pem.is_empty() {
        parameters = parameters.add_root_certificate(Certificate::from_pem(ca_pem.as_bytes())?);
    }
    parameters.build_rustls().map(mode)
}

fn retryable(reason: impl Display) -> DeliveryError {
    DeliveryError::Retryable(reason.to_string())
}
