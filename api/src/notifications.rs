//! The policy for notifications, and failures to deliver them.

pub(crate) mod events;

use api_types::notifications as api;
use model::limits::SMTP_PASSWORD_BYTES_MAX;
use model::notifications::{NotificationPolicy, NotifySpec, Recipient, Smtp};
use model::users::UserName;
use model::{Millis, State};

use crate::backend::Backend;
use crate::convert::{access_list, access_list_from_api, time};
use crate::service::error::Error;

/// The failures of the last messages of `owner` to the recipients of a job.
pub(crate) fn delivery_failures(
    state: &State,
    owner: &UserName,
    notify: &NotifySpec,
) -> Vec<api::DeliveryFailure> {
    let own = state.user(&owner.0).map_or("", |user| &user.mail);
    let mail = notify.mail_user.as_deref();
    let mail = mail.or(notify.webhook.is_none().then_some(own));
    let mail = |address: &str| {
        let mail = mail.filter(|mail| mail.eq_ignore_ascii_case(address));
        mail.map(str::to_owned)
    };
    let failures = state.outboxes_of(owner).filter_map(|outbox| {
        let (at, failure) = outbox.failure.as_ref()?;
        Some(api::DeliveryFailure {
            recipient: match &outbox.recipient {
                Recipient::Account => mail(own)?,
                Recipient::Mail(address) => mail(address)?,
                Recipient::Webhook(_, name) => {
                    (notify.webhook.as_ref() == Some(name)).then(|| format!("webhook {name}"))?
                }
            },
            time: time(*at),
            reason: failure.reason.clone(),
            dropped: failure.is_dropped,
        })
    });
    failures.collect()
}

/// Converts the policy, without the password.
pub(crate) fn policy_to_api(policy: &NotificationPolicy) -> api::NotificationPolicy {
    api::NotificationPolicy {
        smtp: policy.smtp.as_ref().map(|smtp| api::Smtp {
            host: smtp.host.clone(),
            port: Some(smtp.port),
            security: smtp.security,
            from: smtp.from.clone(),
            login: smtp.login.clone(),
            password: None,
        }),
        mail_domains: policy.mail_domains.clone(),
        mail_interval_seconds: Some(policy.mail_interval.0 / 1000),
        webhook_access: access_list(&policy.webhook_access),
        internal_networks: policy.internal_networks.clone(),
        allowed_networks: policy.allowed_networks.clone(),
        ca_pem: policy.ca_pem.clone(),
    }
}

/// Converts a policy. Encrypts its password, or keeps that of the `current` policy.
pub(crate) fn policy_from_api(
    request: api::NotificationPolicy,
    current: &NotificationPolicy,
    backend: &dyn Backend,
) -> Result<NotificationPolicy, Error> {
    let smtp = (request.smtp).map(|smtp| smtp_from_api(smtp, current.smtp.as_ref(), backend));
    let interval = request.mail_interval_seconds.map(Millis::seconds);
    Ok(NotificationPolicy {
        smtp: smtp.transpose()?,
        mail_domains: request.mail_domains,
        mail_interval: interval.unwrap_or(NotificationPolicy::default().mail_interval),
        webhook_access: access_list_from_api(request.webhook_access),
        internal_networks: request.internal_networks,
        allowed_networks: request.allowed_networks,
        ca_pem: request.ca_pem,
    })
}

fn smtp_from_api(
    request: api::Smtp,
    current: Option<&Smtp>,
    backend: &dyn Backend,
) -> Result<Smtp, Error> {
    let default_port = match request.security {
        api::SmtpSecurity::Starttls => 587,
        api::SmtpSecurity::Tls => 465,
        api::SmtpSecurity::None => 25,
    };
    let mut smtp = Smtp {
        host: request.host,
        port: request.port.unwrap_or(default_port),
        security: request.security,
        from: request.from,
        login: request.login,
        ciphertext: Vec::new(),
    };
    let invalid = |message: String| {
        let hint = "set the password together with host, port and login";
        Error::invalid("notifications.smtp.password", message, hint)
    };
    smtp.ciphertext = match (request.password, current) {
        (Some(password), _) if password.is_empty() || password.len() > SMTP_PASSWORD_BYTES_MAX => {
            return Err(invalid(format!("1 to {SMTP_PASSWORD_BYTES_MAX} bytes")));
        }
        (Some(password), _) => (backend.encrypt_for(&smtp.aad(), password.as_bytes()))
            .ok_or_else(|| Error::internal("encrypting the password failed"))?,
        (None, _) if smtp.login.is_empty() => Vec::new(),
        (None, Some(current)) if current.aad() == smtp.aad() => current.ciphertext.clone(),
        (None, _) => return Err(invalid("is required for a new host, port or login".into())),
    };
    Ok(smtp)
}
