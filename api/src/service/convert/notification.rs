//! Converts the notifications of a job, and the policy for notifications.

use api_types::jobs::request::JobRequest;
use api_types::notifications as api;
use model::limits::SMTP_PASSWORD_BYTES_MAX;
use model::notifications::{
    NotificationPolicy, NotifyEvent, NotifySpec, Recipient, Smtp, SmtpSecurity,
};
use model::users::UserName;
use model::{Millis, State};

use super::policy::{access_list, access_list_from_api};
use super::{convert_enum, time};
use crate::backend::Backend;
use crate::service::error::Error;

/// Converts the notifications of a job; `None` if it requests none.
pub(super) fn spec(request: &JobRequest) -> Option<Box<NotifySpec>> {
    let has_recipient = request.mail_user.is_some() || request.webhook.is_some();
    let default = has_recipient.then_some(&[api::NotifyEvent::End][..]);
    let events = request.notify.as_deref().or(default)?;
    (!events.is_empty()).then(|| {
        Box::new(NotifySpec {
            events: events.iter().copied().map(event_from_api).collect(),
            mail_user: request.mail_user.clone(),
            webhook: request.webhook.clone(),
        })
    })
}

/// Adds the notifications of a job to a request that submits it again.
pub(super) fn with_request(request: JobRequest, notify: Option<&NotifySpec>) -> JobRequest {
    JobRequest {
        notify: notify.map(|notify| notify.events.iter().copied().map(event).collect()),
        mail_user: notify.and_then(|notify| notify.mail_user.clone()),
        webhook: notify.and_then(|notify| notify.webhook.clone()),
        ..request
    }
}

/// The failures of the last messages of `owner` to the recipients of a job.
pub(crate) fn failures(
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
pub(crate) fn policy(policy: &NotificationPolicy) -> api::NotificationPolicy {
    api::NotificationPolicy {
        smtp: policy.smtp.as_ref().map(|smtp| api::Smtp {
            host: smtp.host.clone(),
            port: Some(smtp.port),
            security: security(smtp.security),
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
        security: security_from_api(request.security),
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

convert_enum! {
    event, event_from_api: NotifyEvent => api::NotifyEvent,
    [Begin, End, Fail, Time50, Time80, Time90, Idle]
}

convert_enum! {
    security, security_from_api: SmtpSecurity => api::SmtpSecurity,
    [Starttls, Tls, None]
}
