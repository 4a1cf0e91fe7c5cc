//! The apps of the cluster: those of the site, and the built-in ones that it has not replaced.

use std::collections::BTreeSet;

use api_types::apps::{App, AppRequest, PackageFile};
use api_types::jobs::request::JobRequest;
use model::State;
use model::jobs::template::SITE;

use crate::service::error::Error;

/// Unusual, so that it is free beside the servers that users start.
const PORT: u16 = 18_888;
const MEMORY_BYTES: u64 = 2 << 30;

struct BuiltIn {
    name: &'static str,
    title: &'static str,
    script: &'static str,
    package_file: &'static str,
    packages: &'static str,
}

const BUILT_IN: [BuiltIn; 2] = [
    BuiltIn {
        name: "jupyter",
        title: "JupyterLab",
        script: include_str!("jupyter.sh"),
        package_file: "requirements.txt",
        packages: "jupyterlab\n",
    },
    BuiltIn {
        name: "code-server",
        title: "VS Code",
        script: include_str!("code-server.sh"),
        package_file: "environment.yml",
        packages: "channels: [conda-forge]\ndependencies: [code-server]\n",
    },
];

pub(crate) fn names(state: &State) -> BTreeSet<&str> {
    let site = state
        .templates_of(&SITE)
        .map(|template| template.name.as_str());
    site.chain(BUILT_IN.map(|app| app.name)).collect()
}

pub(crate) fn find(state: &State, name: &str) -> Result<App, Error> {
    if let Some(template) = state.template(&SITE, name) {
        let AppRequest {
            title,
            request,
            packages,
        } = serde_json::from_str(&template.request)
            .map_err(|error| Error::internal(error.to_string()))?;
        return Ok(App {
            name: name.into(),
            title,
            built_in: false,
            request,
            packages,
        });
    }
    let app = BUILT_IN
        .iter()
        .find(|app| app.name == name)
        .ok_or_else(|| {
            Error::unknown("app", name).with_hint(format!(
                "use one of: {}",
                Vec::from_iter(names(state)).join(", ")
            ))
        })?;
    Ok(App {
        name: name.into(),
        title: app.title.into(),
        built_in: true,
        request: JobRequest {
            script: Some(app.script.into()),
            web_port: Some(PORT),
            memory_bytes: Some(MEMORY_BYTES),
            ..JobRequest::default()
        },
        packages: Some(PackageFile {
            name: app.package_file.into(),
            content: app.packages.into(),
        }),
    })
}
