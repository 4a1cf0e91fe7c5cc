//! Arguments of `goctl admin notifications`.

use std::path::PathBuf;

use api_types::notifications::SmtpSecurity;
use clap::{Args, Subcommand};

use crate::parse;
use crate::parse::enums::smtp_security;
use crate::parse::update::{Names, names};

/// `goctl admin notifications …`.
#[derive(Subcommand, Debug)]
pub enum Notifications {
    /// Show the policy for mail and webhooks
    Show,
    /// Change the policy for mail and webhooks; omitted options stay unchanged
    Set(Box<NotificationsSet>),
}

/// Changes to the policy for notifications.
#[derive(Args, Clone, PartialEq, Debug, Default)]
pub struct NotificationsSet {
    /// Changes to the mail server.
    #[command(flatten)]
    pub smtp: SmtpSet,
    /// Domains in which users may name any address with --mail-user, or none
    #[arg(long, value_name = "A,B", value_parser = names)]
    pub mail_domains: Option<Names>,
    /// Time between mails of a user to an address, after the first five [initially: 10m]
    #[arg(long, value_name = "TIME", value_parser = parse::positive_seconds)]
    pub mail_interval: Option<u64>,
    /// Allow all users to use webhooks
    #[arg(long, conflicts_with_all = ["webhook_users", "webhook_projects"])]
    pub webhook_everyone: bool,
    /// Allow only these users to use webhooks, or none
    #[arg(long, value_name = "A,B", value_parser = names)]
    pub webhook_users: Option<Names>,
    /// Allow only jobs of these projects to use webhooks, or none
    #[arg(long, value_name = "A,B", value_parser = names)]
    pub webhook_projects: Option<Names>,
    /// Networks that webhooks must not reach besides the private ones, or none
    #[arg(long, value_name = "CIDR,CIDR", value_parser = names)]
    pub internal_networks: Option<Names>,
    /// Internal networks that webhooks may reach, or none
    #[arg(long, value_name = "CIDR,CIDR", value_parser = names)]
    pub allowed_networks: Option<Names>,
    /// Also trust the CA certificates (PEM) in this file, or none
    #[arg(long, value_name = "FILE")]
    pub ca_file: Option<PathBuf>,
}

/// Changes to the mail server.
#[derive(Args, Clone, PartialEq, Debug, Default)]
pub struct SmtpSet {
    /// Host name of the mail server, or none to send no mail
    #[arg(long, value_name = "HOST")]
    pub smtp_host: Option<String>,
    /// Port of the mail server [initially: 587, 465 or 25, by its encryption]
    #[arg(long, value_name = "PORT")]
    pub smtp_port: Option<u16>,
    /// Encryption of the connection: starttls, tls, none [initially: starttls]
    #[arg(long, value_name = "MODE", hide_possible_values = true, value_parser = smtp_security())]
    pub smtp_security: Option<SmtpSecurity>,
    /// User name at the mail server, or none
    #[arg(long, value_name = "NAME")]
    pub smtp_login: Option<String>,
    /// Read the password from the first line of this file; - for standard input
    #[arg(long, value_name = "FILE")]
    pub smtp_password_file: Option<PathBuf>,
    /// Address of the sender
    #[arg(long, value_name = "ADDRESS")]
    pub mail_from: Option<String>,
}
