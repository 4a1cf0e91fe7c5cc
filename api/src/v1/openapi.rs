//! Completes the OpenAPI document, which is generated from the routes, with common parts such as
//! security requirements and error responses.

use api_types::problem::{MEDIA_TYPE, Problem};
use api_types::sessions::{ClientMessage, SessionRequest};
use axum::http::StatusCode;
use utoipa::openapi::content::ContentBuilder;
use utoipa::openapi::path::{Operation, ParameterIn};
use utoipa::openapi::security::{HttpAuthScheme, HttpBuilder, SecurityRequirement, SecurityScheme};
use utoipa::openapi::{
    Components, HeaderBuilder, InfoBuilder, LicenseBuilder, ObjectBuilder, OpenApi, OpenApiBuilder,
    PathItem, Ref, RefOr, Response, ResponseBuilder, Type,
};
use utoipa::{PartialSchema, ToSchema};

/// Who may use a route.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Access {
    /// Everyone, without a token.
    Public,
    /// Authenticated users.
    Token,
}

/// An error response that many operations have in common.
struct ErrorResponse {
    status: &'static str,
    name: &'static str,
    description: &'static str,
    applies: fn(&OperationShape) -> bool,
}

/// Properties of an operation that determine its error responses.
struct OperationShape {
    access: Access,
    reads: bool,
    body: bool,
    path: bool,
    query: bool,
}

const ERROR_RESPONSES: [ErrorResponse; 13] = [
    ErrorResponse {
        status: "400",
        name: "Unreadable",
        description: "The path or the body cannot be parsed.",
        applies: |operation| operation.body || operation.path,
    },
    ErrorResponse {
        status: "401",
        name: "Unauthenticated",
        description: "The bearer token is missing or invalid.",
        applies: |operation| operation.access == Access::Token,
    },
    ErrorResponse {
        status: "403",
        name: "Forbidden",
        description: "The user lacks permission.",
        applies: |operation| operation.access == Access::Token,
    },
    ErrorResponse {
        status: "404",
        name: "NotFound",
        description: "The object does not exist or is not visible to the user.",
        applies: |operation| operation.path,
    },
    ErrorResponse {
        status: "408",
        name: "TooSlow",
        description: "The request body did not arrive in time.",
        applies: |operation| operation.body,
    },
    ErrorResponse {
        status: "409",
        name: "Conflict",
        description: "The request conflicts with the current state, or a limit is reached.",
        applies: |operation| operation.access == Access::Token && !operation.reads,
    },
    ErrorResponse {
        status: "413",
        name: "TooLarge",
        description: "The request body is too large. The response names the limit.",
        applies: |operation| operation.body,
    },
    ErrorResponse {
        status: "415",
        name: "UnsupportedMediaType",
        description: "The content type is not JSON, or the body is compressed.",
        applies: |operation| operation.body,
    },
    ErrorResponse {
        status: "422",
        name: "Invalid",
        description: "Fields or parameters are invalid. `errors` lists them.",
        applies: |operation| operation.body || operation.query,
    },
    ErrorResponse {
        status: "429",
        name: "TooManyRequests",
        description: "The user or address has too many requests in progress. The response names \
                      the limit. Nothing was changed.",
        applies: |_| true,
    },
    ErrorResponse {
        status: "503",
        name: "Unavailable",
        description: "Overloaded, or there is no leader with a quorum. Nothing was changed.",
        applies: |_| true,
    },
    ErrorResponse {
        status: "504",
        name: "OutcomeUnknown",
        description: "The change may or may not be committed.",
        applies: |operation| !operation.reads,
    },
    ErrorResponse {
        status: "default",
        name: "Error",
        description: "The request failed.",
        applies: |_| true,
    },
];

/// The document without routes.
pub(crate) fn frame() -> OpenApi {
    let license = LicenseBuilder::new()
        .name("Apache-2.0")
        .identifier(Some("Apache-2.0"))
        .build();
    let info = InfoBuilder::new()
        .title("GO-Docker")
        .description(Some("Multi-user batch scheduler for Docker containers."))
        .version(api_types::VERSION)
        .license(Some(license))
        .build();
    let mut components = Components::new();
    let bearer = HttpBuilder::new().scheme(HttpAuthScheme::Bearer).build();
    components.add_security_scheme("bearer", SecurityScheme::Http(bearer));
    let mut schemas = Vec::new();
    Problem::schemas(&mut schemas);
    schemas.push((Problem::name().into_owned(), Problem::schema()));
    // Messages of a WebSocket, which no operation has as its body.
    SessionRequest::schemas(&mut schemas);
    schemas.push((
        SessionRequest::name().into_owned(),
        SessionRequest::schema(),
    ));
    ClientMessage::schemas(&mut schemas);
    schemas.push((ClientMessage::name().into_owned(), ClientMessage::schema()));
    components.schemas.extend(schemas);
    let error_responses = ERROR_RESPONSES
        .iter()
        .map(|error_response| (error_response.name.into(), response(error_response).into()));
    components.responses.extend(error_responses);
    OpenApiBuilder::new()
        .info(info)
        .components(Some(components))
        .build()
}

fn response(error_response: &ErrorResponse) -> Response {
    let problem = ContentBuilder::new()
        .schema(Some(Ref::from_schema_name("Problem")))
        .build();
    let response = ResponseBuilder::new()
        .description(error_response.description)
        .content(MEDIA_TYPE, problem);
    if !["429", "503"].contains(&error_response.status) {
        return response.build();
    }
    let seconds = ObjectBuilder::new().schema_type(Type::Integer).build();
    let retry_after = HeaderBuilder::new()
        .description(Some("Seconds to wait before retrying"))
        .schema(Some(seconds))
        .build();
    response.header("Retry-After", retry_after).build()
}

/// Adds security requirements and error responses to all operations.
pub(crate) fn complete(document: &mut OpenApi, access: Access) {
    for item in document.paths.paths.values_mut() {
        for (reads, operation) in operations(item) {
            let bearer = SecurityRequirement::new::<_, [&str; 0], &str>("bearer", []);
            operation.security = Some(match access {
                Access::Public => Vec::new(),
                Access::Token => vec![bearer],
            });
            let shape = shape(access, reads, operation);
            describe_successes(operation);
            for error_response in ERROR_RESPONSES
                .iter()
                .filter(|error_response| (error_response.applies)(&shape))
            {
                let reference = RefOr::Ref(Ref::from_response_name(error_response.name));
                let responses = &mut operation.responses.responses;
                responses
                    .entry(error_response.status.into())
                    .or_insert(reference);
            }
        }
    }
}

/// Sets missing descriptions of successful responses, which OpenAPI requires, to the reason phrase.
fn describe_successes(operation: &mut Operation) {
    for (status, response) in &mut operation.responses.responses {
        let RefOr::T(response) = response else {
            continue;
        };
        let status = status.parse().ok();
        let reason = status.and_then(|status: StatusCode| status.canonical_reason());
        if response.description.is_empty()
            && let Some(reason) = reason
        {
            response.description = reason.into();
        }
    }
}

fn shape(access: Access, reads: bool, operation: &Operation) -> OperationShape {
    let has = |place: ParameterIn| {
        operation
            .parameters
            .iter()
            .flatten()
            .any(|parameter| match parameter {
                RefOr::T(parameter) => parameter.parameter_in == place,
                RefOr::Ref(_) => false,
            })
    };
    OperationShape {
        access,
        reads,
        body: operation.request_body.is_some(),
        path: has(ParameterIn::Path),
        query: has(ParameterIn::Query),
    }
}

/// The operations of a path, each with whether it is a read.
fn operations(item: &mut PathItem) -> impl Iterator<Item = (bool, &mut Operation)> {
    let PathItem {
        get,
        put,
        post,
        delete,
        ..
    } = item;
    let all = [(true, get), (false, put), (false, post), (false, delete)];
    all.into_iter()
        .filter_map(|(reads, operation)| Some((reads, operation.as_mut()?)))
}

/// Encodes the document as JSON.
pub(crate) fn text(document: &OpenApi) -> String {
    // Only fails for maps with keys that are not strings, which the document does not have.
    let mut text = document.to_pretty_json().unwrap_or_default();
    text.push('\n');
    text
}
