//! The settings of the policy for mail and webhooks.

use api_types::notifications::NotificationPolicy;
use serde_json::Value;

use super::nested::access;
use crate::declaration::Kind::{
    Choice, Count, Integer, Lines, List, Password, PositiveSeconds, Text,
};
use crate::declaration::{Declaration, Merge, Merged, Section, option, section, summary, table};
use crate::usage_error::UsageError;

table!(NotificationTable, NotificationPolicy, SETTINGS);

const SERVER: Section = section(1, "Mail server");
const MAIL: Section = section(2, "Mail");
const WEBHOOKS: Section = section(3, "Who may use webhooks");
const CONNECTIONS: Section = section(4, "Connections");

const SECURITY: &[(&str, &str)] = &[("starttls", "STARTTLS"), ("tls", "TLS"), ("none", "none")];

const SETTINGS: &[Declaration] = &[
    summary("smtp", server),
    option("smtp-host", "smtp.host", Text)
        .help("Host name of the mail server, or none to send no mail")
        .value_name("HOST")
        .clearable()
        .not_shown()
        .field(SERVER, 1, "Host")
        .or("none: no mail is sent"),
    option("smtp-port", "smtp.port", Integer(0, 65_535))
        .help("Port of the mail server [initially: 587, 465 or 25, by its encryption]")
        .value_name("PORT")
        .not_shown()
        .field(SERVER, 3, "Port")
        .or("the usual one"),
    option("smtp-security", "smtp.security", Choice(SECURITY))
        .help("Encryption of the connection: starttls, tls, none [initially: starttls]")
        .not_shown()
        .field(SERVER, 4, "Encryption"),
    option("smtp-login", "smtp.login", Text)
        .help("User name at the mail server, or none")
        .value_name("NAME")
        .clearable()
        .field(SERVER, 5, "Login"),
    option("smtp-password-file", "smtp.password", Password)
        .help("Read the password from the first line of this file; - for standard input")
        .value_name("FILE")
        .file()
        .merged(merge_password)
        .field(SERVER, 6, "Password")
        .or("unchanged")
        .hint("Required for a new host, port or login."),
    option("mail-from", "smtp.from", Text)
        .help("Address of the sender")
        .value_name("ADDRESS")
        .field(SERVER, 2, "Address of the sender"),
    option("mail-domains", "mail_domains", List)
        .help("Domains in which users may name any address with --mail-user, or none")
        .shown(with_commas)
        .field(MAIL, 1, "Domains")
        .hint("Users may name any address in them."),
    option("mail-interval", "mail_interval_seconds", PositiveSeconds)
        .help("Time between mails of a user to an address, after the first five [initially: 10m]")
        .shown(|seconds| Some(format!("{}s", seconds.as_u64()?)))
        .field(MAIL, 2, "Interval")
        .or("10m")
        .hint("Between mails to one address, after the first five."),
    access("webhook", "webhook_access", WEBHOOKS).help("to use webhooks"),
    option("internal-networks", "internal_networks", List)
        .help("Networks that webhooks must not reach besides the private ones, or none")
        .value_name("CIDR,CIDR")
        .shown(with_commas)
        .field(CONNECTIONS, 1, "Internal networks")
        .hint("Webhooks must not reach them, nor private ones."),
    option("allowed-networks", "allowed_networks", List)
        .help("Internal networks that webhooks may reach, or none")
        .value_name("CIDR,CIDR")
        .shown(with_commas)
        .field(CONNECTIONS, 2, "Allowed networks")
        .hint("Webhooks may reach them even if they are internal."),
    option("ca-file", "ca_pem", Lines)
        .help("Also trust the CA certificates (PEM) in this file, or none")
        .value_name("FILE")
        .file()
        .merged(merge_certificates)
        .line("ca certificates")
        .shown(count_certificates)
        .field(CONNECTIONS, 3, "CA certificates")
        .hint("In PEM. They are trusted besides those of the system."),
];

fn server(policy: &Value) -> Option<String> {
    let smtp = &policy["smtp"];
    let Some(host) = smtp["host"].as_str() else {
        return Some("none".into());
    };
    let security = match smtp["security"].as_str()? {
        "none" => "not encrypted",
        protocol => protocol,
    };
    let port = Count.show(&smtp["port"]);
    Some(format!("{host}, port {port}, {security}"))
}

fn with_commas(list: &Value) -> Option<String> {
    Some(List.write_items(list).join(","))
}

fn merge_certificates(merge: &mut Merge<'_>) -> Merged {
    if merge.value() == "none" {
        return merge.set(Value::Null);
    }
    merge.set(read(merge)?)
}

fn count_certificates(pem: &Value) -> Option<String> {
    let count = pem.as_str()?.matches("BEGIN CERTIFICATE").count();
    (count > 0).then(|| count.to_string())
}

fn read(merge: &Merge<'_>) -> Result<String, UsageError> {
    let hint = "see goctl help admin notifications set";
    let text = merge.client.read(&merge.file(), hint);
    text.map_err(|error| error.field(format!("--{}", merge.option.name)))
}

/// Without a mail server, the file is not read: it may be standard input.
fn merge_password(merge: &mut Merge<'_>) -> Merged {
    if merge.object["smtp"]["host"].is_null() {
        return Ok(());
    }
    merge.set(read(merge)?.lines().next().unwrap_or_default())
}
