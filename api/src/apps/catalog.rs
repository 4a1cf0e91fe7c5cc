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
/// Stands for the built-in script in a stored app.
const BUILT_IN_SCRIPT: &str = "\0built in";

struct BuiltIn {
    name: &'static str,
    title: &'static str,
    script: &'static str,
    package_file: &'static str,
    packages: &'static str,
}

static BUILT_IN: [BuiltIn; 2] = [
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
    site.chain(BUILT_IN.iter().map(|app| app.name)).collect()
}

/// What is stored of an app. It omits the built-in script, so that later releases can correct that.
pub(super) fn definition(name: &str, app: &AppRequest) -> String {
    let mut definition = serde_json::json!(app);
    let is_built_in = |script| built_in(name).is_some_and(|app| app.script == script);
    if app.request.script.as_deref().is_some_and(is_built_in) {
        definition["request"]["script"] = BUILT_IN_SCRIPT.into();
    }
    definition.to_string()
}

pub(crate) fn find(state: &State, name: &str) -> Result<App, Error> {
    if let Some(template) = state.template(&SITE, name) {
        let AppRequest {
            title,
            mut request,
            packages,
        } = serde_json::from_str(&template.request)
            .map_err(|error| Error::internal(error.to_string()))?;
        if let Some(app) = built_in(name)
            && request.script.as_deref() == Some(BUILT_IN_SCRIPT)
        {
            request.script = Some(app.script.into());
        }
        return Ok(App {
            name: name.into(),
            title,
            built_in: false,
            request,
            packages,
        });
    }
    let app = built_in(name).ok_or_else(|| {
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

fn built_in(name: &str) -> Option<&'static BuiltIn> {
    BUILT_IN.iter().find(|app| app.name == name)
}
