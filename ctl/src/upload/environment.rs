//! Sends the file of `--environment`, together with the files that it includes.

use std::path::Path;

use api_types::apps::PackageFile;
use api_types::files::upload::{DIGEST_PREFIX, EnvironmentRequest, Upload};
use api_types::jobs::request::JobRequest;
use api_types::problem::code;
use reqwest::Method;

use crate::client::Request;
use crate::error::CliError;
use crate::output::format;
use crate::session::Session;

const OPTION: &str = "--environment";
/// Bytes of all files together. As JSON, they must fit into a request.
const TEXT_BYTES_MAX: usize = 3_500 << 10;
/// Levels of `-r`.
const INCLUDE_DEPTH_MAX: usize = 16;

/// Replaces the path of an environment by its ID. The cluster builds it if necessary.
///
/// # Errors
/// Returns an error if the file cannot be read, or the cluster refuses it.
pub async fn attach(session: &Session, request: &mut JobRequest) -> Result<(), CliError> {
    let Some(file) = package_file(request)? else {
        return Ok(());
    };
    create(
        session,
        request.environment_from(file.name, file.content),
        request,
    )
    .await
}

/// Reads the file that a request names as its environment.
///
/// # Errors
/// Returns an error if it or an included file cannot be read.
pub fn package_file(request: &JobRequest) -> Result<Option<PackageFile>, CliError> {
    let Some(path) = request
        .environment
        .as_deref()
        .filter(|path| super::is_local(path))
        .map(Path::new)
    else {
        return Ok(None);
    };
    let mut content = String::new();
    append(path, "", 0, &mut content).map_err(|error| error.field(OPTION))?;
    Ok(Some(PackageFile {
        name: file_name(path),
        content,
    }))
}

/// Gives a request this environment. The cluster builds it if necessary.
///
/// # Errors
/// Returns an error if the cluster refuses it.
pub async fn create(
    session: &Session,
    body: EnvironmentRequest,
    request: &mut JobRequest,
) -> Result<(), CliError> {
    let create = Request::new(Method::POST, "/environments")
        .body(&body)?
        .idempotent()
        .slow();
    let upload: Upload = session
        .client()?
        .request_json(&create)
        .await
        .map_err(explain)?;
    let state = match upload.build.filter(|_| !upload.complete) {
        Some(job) => format!("job {job} builds it"),
        None => "ready".into(),
    };
    let id = format::sanitize(upload.id.trim_start_matches(DIGEST_PREFIX));
    session
        .output
        .status(&format!("environment {id:.12} ({}): {state}", body.name));
    request.environment = Some(upload.id);
    // A template must keep the image of its environment when the default changes.
    request.image = request.image.take().or(upload.image);
    Ok(())
}

/// Reads the file of an environment, without sending it.
///
/// # Errors
/// Returns an error if it or an included file cannot be read.
pub fn check(session: &Session, request: &JobRequest) -> Result<(), CliError> {
    if package_file(request)?.is_some() {
        session
            .output
            .status("the packages of the environment are checked only by a submission");
    }
    Ok(())
}

/// Removes the name of a field that the user has not typed, and recognizes an old head.
fn explain(mut error: CliError) -> CliError {
    if let Some(message) = error.message.strip_prefix("content: ") {
        error.message = message.into();
        error.field(OPTION)
    } else if error.has_code(code::NOT_FOUND) && error.message == "the path does not exist" {
        error.hint("this release of the cluster builds no environments: see goctl version")
    } else {
        error
    }
}

/// Appends a file, with the lines of included files in place of `-r FILE`. `#line` comments let the
/// cluster name their origin. Below `pip:` in YAML, `item` is what begins an item of that list.
fn append(path: &Path, item: &str, depth: usize, content: &mut String) -> Result<(), CliError> {
    let invalid = |cause: &str| CliError::usage(format!("{}: {cause}", path.display()));
    if depth > INCLUDE_DEPTH_MAX {
        return Err(invalid("it includes itself").hint("remove that line with -r"));
    }
    let text = crate::text::read_any(path, 4 * TEXT_BYTES_MAX as u64).map_err(|error| {
        invalid(&error.to_string())
            .hint("name a requirements.txt, environment.yml, uv.lock or pixi.lock")
    })?;
    for (index, line) in text.replace('\u{a0}', " ").lines().enumerate() {
        if let Some((own_item, file)) = include(line) {
            let included = path.with_file_name(file);
            let item = if item.is_empty() { own_item } else { item };
            content.push_str(&format!("#line 1 {}\n", file_name(&included)));
            append(&included, item, depth + 1, content).map_err(|mut error| {
                if depth == 0 {
                    error.message =
                        format!("{}, line {}: {}", file_name(path), index + 1, error.message);
                }
                error
            })?;
            content.push_str(&format!("#line {} {}\n", index + 2, file_name(path)));
        } else if item.is_empty() {
            content.extend([line, "\n"]);
        } else {
            content.push_str(&format!("{item}{}\n", serde_json::Value::from(line)));
        }
        if content.len() > TEXT_BYTES_MAX {
            let cause = format!("larger than {} KiB", TEXT_BYTES_MAX >> 10);
            return Err(invalid(&cause).hint("list only what jobs need on Linux"));
        }
    }
    Ok(())
}

/// For a line that includes a local file: what makes it an item in YAML, and the file.
fn include(line: &str) -> Option<(&str, &str)> {
    let option = line.trim_start().strip_prefix("- ").unwrap_or(line);
    let item = line.strip_suffix(option)?;
    let option = option.trim_start().trim_start_matches(['"', '\'']);
    let file = option
        .strip_prefix("--requirement")
        .or_else(|| option.strip_prefix("-r"))?;
    let file = file.split(" #").next()?.split("\t#").next()?;
    let file = file.trim().trim_matches(['=', '"', '\'']);
    (!file.is_empty() && !file.contains("://")).then(|| (item, file.trim_start_matches("file:")))
}

fn file_name(path: &Path) -> String {
    format::sanitize(&path.file_name().unwrap_or_default().to_string_lossy())
}
