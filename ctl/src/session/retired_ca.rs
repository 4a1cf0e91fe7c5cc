//! Replaces the CA of a context after the cluster has rotated it.
//!
//! The heads still prove their identity to the old CA, so the new one is read over a verified
//! connection. Until then, anyone with the key of the old CA could pose as the cluster.

use std::time::Duration;

use api_types::cluster::ClusterInfo;

use super::Session;
use crate::client::{Client, Request, tls};
use crate::error::CliError;
use crate::output::format;

/// The command has finished; it must not be delayed for long.
const TIMEOUT: Duration = Duration::from_secs(3);

impl Session {
    /// If a head has reported that the trusted CA was replaced, saves the new one in the context,
    /// or says how to. After an error, the next command tries again.
    pub async fn replace_retired_ca(&self) {
        let Some(client) = self.open.get().map(|open| &open.client) else {
            return;
        };
        let Some((head, retired)) = client.retired_ca() else {
            return;
        };
        let notice = match tokio::time::timeout(TIMEOUT, self.save_ca(client, &head, retired)).await
        {
            Ok(Ok(Some(sha256))) => format!("saved the new one in the context, SHA-256 {sha256}"),
            Ok(Ok(None)) => format!(
                "replace your CA file by `ca_pem` of {head}{}/cluster",
                api_types::PREFIX
            ),
            Ok(Err(error)) => format!("cannot save the new one: {}", error.message),
            Err(_elapsed) => return,
        };
        let notice = format::sanitize(&notice);
        (self.output).status(&format!("the cluster has replaced its CA; {notice}"));
    }

    /// Returns the fingerprint of the new CA; `None` if the old one is in a file of the user.
    async fn save_ca(
        &self,
        client: &Client,
        head: &str,
        retired: &str,
    ) -> Result<Option<String>, CliError> {
        let files = self.files()?;
        let config = files.read_config()?;
        let name = self.context_name(&config)?;
        let has_copy = |name: &String| config.context.get(name).is_some_and(|it| it.ca.is_some());
        let name = name.filter(|_| self.environment.get("GOCTL_CA_FILE").is_none());
        let Some(name) = name.filter(has_copy) else {
            return Ok(None);
        };
        let info: ClusterInfo = (client.request_json_at(head, &Request::get("/cluster"))).await?;
        let sha256 = tls::fingerprint(&info.ca_pem)?;
        files.change(|config, _| {
            // Another process may have changed the context meanwhile.
            if let Some(context) = config.context.get_mut(&name)
                && context
                    .ca
                    .as_deref()
                    .map(tls::fingerprint)
                    .transpose()?
                    .as_deref()
                    == Some(retired)
            {
                (context.ca, context.ca_sha256) = (Some(info.ca_pem), Some(sha256.clone()));
            }
            Ok(Some(sha256))
        })
    }
}
