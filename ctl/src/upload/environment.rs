//! Sends the file of `--environment`, together with the files that it includes.

use std::path::Path;

use api_types::apps::PackageFile;
use api_types::files::upload::{DIGEST_PREFIX, EnvironmentCheck, EnvironmentRequest, Upload};
use api_types::jobs::request::JobRequest;
use reqwest::Method;

use super::folder::{Folder, Item};
use super::messages::{display, unreadable};
use crate::client::Request;
use crate::error::CliError;
use crate::output::format;
use crate::session::Session;

const OPTION: &str = "--environment";
/// Bytes of all files together. As JSON, they must fit into a request.
const TEXT_BYTES_MAX: usize = 3_500 << 10;
/// The line that a build adds to the list of its packages.
const HAS_LOCAL_FILES: &str = "# includes local files";
/// The name of the folder of a package file in the build job.
const PROJECT: &str = "local/1/2";
/// Levels of `-r`.
const INCLUDE_DEPTH_MAX: usize = 16;

/// Replaces the path of an environment by its ID. The cluster builds it if necessary.
///
/// # Errors
/// Returns an error if the file cannot be read, or the cluster refuses it.
pub async fn attach(
    session: &Session,
    request: &mut JobRequest,
    downloads: &[String],
) -> Result<(), CliError> {
    let Some(file) = package_file(request)? else {
        return check_code_is_current(session, request).await;
    };
    create(
        session,
        request.environment_from(file.name, file.content),
        request,
        downloads,
    )
    .await
}

/// A rerun or a template with new files must not run the copy of them in its environment.
async fn check_code_is_current(session: &Session, request: &JobRequest) -> Result<(), CliError> {
    let Some(id) = request
        .environment
        .as_ref()
        .filter(|_| !super::local_paths(request).is_empty())
    else {
        return Ok(());
    };
    // The submission reports an unknown ID.
    let found = session
        .client()?
        .request_json::<Upload>(&Request::get(format!("/uploads/{id}")))
        .await;
    match found {
        Ok(upload) if upload.packages.iter().any(|line| line == HAS_LOCAL_FILES) => {
            let hint = format!("add --environment {}", format::sanitize(&upload.name));
            Err(
                CliError::usage("the environment has a copy of local code, which may have changed")
                    .hint(hint),
            )
        }
        Ok(_) | Err(_) => Ok(()),
    }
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
    mut body: EnvironmentRequest,
    request: &mut JobRequest,
    downloads: &[String],
) -> Result<(), CliError> {
    if let Some(path) = request
        .environment
        .as_deref()
        .filter(|path| super::is_local(path))
    {
        warn_of_old_lock(Path::new(path));
        Box::pin(add_local_files(
            session,
            Path::new(path),
            &mut body,
            &super::local_paths(request),
            downloads,
        ))
        .await?;
    }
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

/// `uv run` and `pixi run` would lock again. A checkout writes both files within a few seconds.
fn warn_of_old_lock(lock: &Path) -> Option<()> {
    let (tool, names) = match lock.file_name()?.to_str()? {
        "uv.lock" => ("uv", &["pyproject.toml"][..]),
        "pixi.lock" => ("pixi", &["pixi.toml", "pyproject.toml"][..]),
        _ => return None,
    };
    let modified = |file: &Path| file.metadata().ok()?.modified().ok();
    let (name, at) = names
        .iter()
        .find_map(|name| Some((name, modified(&lock.with_file_name(name))?)))?;
    (at.duration_since(modified(lock)?).ok()?.as_secs() > 1).then(|| {
        crate::output::warn_once(&format!(
            "{name} is newer than {tool}.lock, whose versions count: if its packages have changed, \
             run {tool} lock"
        ));
    })
}

/// Adds the files beside a package file, and uploads the paths that it names.
async fn add_local_files(
    session: &Session,
    path: &Path,
    body: &mut EnvironmentRequest,
    uploads: &[&Path],
    downloads: &[String],
) -> Result<(), CliError> {
    let names: &[&str] = match body.name.as_str() {
        "pixi.lock" => &["pixi.toml", "pyproject.toml"],
        "pyproject.toml" => &[".python-version", "uv.lock"],
        _ => &[".python-version"],
    };
    for file in names
        .iter()
        .map(|name| path.with_file_name(name))
        .filter(|file| file.is_file())
    {
        let text =
            crate::text::read_any(&file, TEXT_BYTES_MAX as u64).map_err(unreadable(&file))?;
        body.beside.insert(file_name(&file), text);
    }
    let check = Request::new(Method::POST, "/environments:check")
        .body(body)?
        .idempotent()
        .slow();
    let checked = session.client()?.request_json(&check).await;
    let mut checked: EnvironmentCheck = checked.map_err(explain)?;
    for note in &checked.notes {
        session.output.status(&format::sanitize(note));
    }
    // pip begins paths in the current directory, and the other tools in that of the file.
    let is_of_pip = body.name.ends_with(".txt") || body.name.ends_with(".in");
    let base = path.with_file_name(".");
    let base = if is_of_pip { Path::new(".") } else { &base };
    if body.name == "pixi.lock" {
        // pixi skips an activation script that does not exist. Any other may need its project.
        checked
            .local_paths
            .retain(|_, path| base.join(path).exists());
        let is_uploaded = uploads.contains(&Path::new("."))
            && base.canonicalize()? == Path::new(".").canonicalize()?;
        if !is_uploaded && !checked.local_paths.is_empty() {
            checked.local_paths.insert(PROJECT.into(), ".".into());
        }
    }
    if checked.local_paths.is_empty() {
        return Ok(());
    }
    let paths = Vec::from_iter(
        checked
            .local_paths
            .iter()
            .map(|(name, path)| (base.join(path), name.into())),
    );
    paths
        .iter()
        .try_for_each(|(path, _)| check_place(path, base))?;
    let mut folder = Folder::with_names(&paths, downloads).map_err(|error| error.field(OPTION))?;
    // Each change would cause another build.
    folder.directory_times.clear();
    let is_output = |name: &Path| {
        name.ends_with("nohup.out") || name.extension().is_some_and(|end| end == "log")
    };
    folder
        .items
        .retain(|name, item| !matches!(item, Item::File(_)) || !is_output(name));
    let has_files = |top| {
        folder
            .items
            .iter()
            .any(|(name, item)| name.starts_with(top) && matches!(item, Item::File(_)))
    };
    if let Some((path, _)) = paths.iter().find(|(_, name)| !has_files(name)) {
        let message = format!("{} has no file that is not ignored", display(path));
        return Err(CliError::usage(message).hint("name its files as !NAME in .goignore"));
    }
    let paths = Vec::from_iter(checked.local_paths.into_values());
    session.output.status(&format!(
        "environment: includes {} ({})",
        paths.join(", "),
        folder.summary()
    ));
    for line in folder.left_out() {
        session
            .output
            .status(&format!("  {line}").replace(&format!("{PROJECT}/"), ""));
    }
    body.local_files = Some(super::send_folder(session, folder, &paths).await?);
    Ok(())
}

/// Neither the cluster nor somebody else's file may choose private files of this computer.
fn check_place(path: &Path, base: &Path) -> Result<(), CliError> {
    let path = path.canonicalize().map_err(unreadable(path))?;
    let is_package = path.extension().is_some_and(|end| end == "whl")
        || ["pyproject.toml", "setup.py"]
            .iter()
            .any(|file| path.join(file).exists());
    if is_package || path.starts_with(base.canonicalize()?) {
        return Ok(());
    }
    let message = format!(
        "{} is outside of the project, and no package",
        display(&path)
    );
    Err(CliError::usage(message)
        .field(OPTION)
        .hint("copy it into the project"))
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

/// Removes the name of a field that the user has not typed.
fn explain(mut error: CliError) -> CliError {
    if let Some(message) = error.message.strip_prefix("content: ") {
        error.message = message.into();
        error.field(OPTION)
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
        if let Some((own_item, file, is_constraints)) =
            include(line).filter(|_| path.extension().is_none_or(|end| end != "toml"))
        {
            let included = path.with_file_name(file);
            let item = if item.is_empty() { own_item } else { item };
            content.extend(is_constraints.then(|| format!("{item}--begin-constraints\n")));
            content.push_str(&format!("#line 1 {}\n", file_name(&included)));
            append(&included, item, depth + 1, content).map_err(|mut error| {
                if depth == 0 {
                    error.message =
                        format!("{}, line {}: {}", file_name(path), index + 1, error.message);
                }
                error
            })?;
            content.extend(is_constraints.then(|| format!("{item}--end-constraints\n")));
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

/// For a line that includes a local file: what makes it an item in YAML, the file, and whether that
/// has constraints.
fn include(line: &str) -> Option<(&str, &str, bool)> {
    let option = line.trim_start().strip_prefix("- ").unwrap_or(line);
    let item = line.strip_suffix(option)?;
    let option = option.trim_start().trim_start_matches(['"', '\'']);
    let names = ["--requirement", "-r", "--constraint", "-c"];
    let (name, file) = names
        .iter()
        .find_map(|name| Some((name, option.strip_prefix(name)?)))?;
    let file = file.split(" #").next()?.split("\t#").next()?;
    let file = file.trim().trim_matches(['=', '"', '\'']);
    (!file.is_empty() && !file.contains("://"))
        .then(|| (item, file.trim_start_matches("file:"), name.contains("-c")))
}

fn file_name(path: &Path) -> String {
    format::sanitize(&path.file_name().unwrap_or_default().to_string_lossy())
}
