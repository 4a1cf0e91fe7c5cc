//! The OpenAPI document of this front end.

use std::sync::OnceLock;

use api_types::problem::{MEDIA_TYPE, Problem};
use axum::http::{HeaderName, header};
use utoipa::OpenApi;
use utoipa::openapi::content::ContentBuilder;
use utoipa::openapi::security::{HttpAuthScheme, HttpBuilder, SecurityScheme};
use utoipa::openapi::{Ref, ResponseBuilder};

use super::operations;

/// The statuses of errors that an operation can have by design.
const ERROR_STATUSES: [&str; 14] = [
    "400", "401", "403", "404", "405", "408", "409", "413", "414", "415", "429", "503", "504",
    "507",
];

#[derive(OpenApi)]
#[openapi(
    info(
        title = "GA4GH TES 1.1 of GO-Docker",
        description = "Runs tasks of the GA4GH Task Execution Service as jobs.",
        version = "1.1.0",
    ),
    servers((url = "/ga4gh/tes/v1")),
    security(("bearer" = []), ("basic" = [])),
    paths(
        operations::service_info,
        operations::list_tasks,
        operations::create_task,
        operations::get_task,
        operations::cancel_task,
    ),
    components(schemas(Problem)),
)]
struct Document;

/// Serves the document. Needs no token.
pub(super) async fn serve() -> ([(HeaderName, &'static str); 1], &'static str) {
    static TEXT: OnceLock<String> = OnceLock::new();
    let text = TEXT.get_or_init(text);
    ([(header::CONTENT_TYPE, "application/json")], text)
}

fn text() -> String {
    let mut document = Document::openapi();
    let components = document.components.get_or_insert_default();
    for (name, scheme) in [
        ("bearer", HttpAuthScheme::Bearer),
        ("basic", HttpAuthScheme::Basic),
    ] {
        let scheme = HttpBuilder::new().scheme(scheme).build();
        components.add_security_scheme(name, SecurityScheme::Http(scheme));
    }
    let problem = ContentBuilder::new().schema(Some(Ref::from_schema_name("Problem")));
    let error = ResponseBuilder::new().description("The request failed.");
    let error = error.content(MEDIA_TYPE, problem.build()).build();
    components.responses.insert("Error".into(), error.into());
    let items = document.paths.paths.values_mut();
    let operations = items.flat_map(|item| [&mut item.get, &mut item.post]);
    for operation in operations.flatten() {
        for status in ERROR_STATUSES {
            let error = Ref::from_response_name("Error").into();
            operation.responses.responses.insert(status.into(), error);
        }
    }
    // Only fails for maps with keys that are not strings.
    document.to_pretty_json().unwrap_or_default()
}
