//! `--export`: which variables of the user a job gets.

use std::collections::BTreeMap;

use super::options::invalid;
use api_types::limits::NAME_BYTES_MAX;
use ctl::error::CliError;

/// The cluster sets these, or they describe another job. They cannot be exported.
const RESERVED_PREFIXES: [&str; 2] = ["GO_", "GODOCKER_"];
/// `ALL` omits these: the login to the cluster, and what belongs to another job or to the session
/// on this computer.
const OMITTED_PREFIXES: [&str; 8] = [
    "GOCTL_",
    "GOGOCKER_",
    "SLURM_",
    "SLURMD_",
    "SSH_",
    "XDG_SESSION_",
    "XDG_RUNTIME_",
    "DBUS_",
];
const OMITTED: [&str; 13] = [
    "_",
    "CUDA_VISIBLE_DEVICES",
    "DISPLAY",
    "HOSTNAME",
    "KRB5CCNAME",
    "LD_PRELOAD",
    "LOGNAME",
    "NVIDIA_VISIBLE_DEVICES",
    "OLDPWD",
    "PWD",
    "SHLVL",
    "USER",
    "XAUTHORITY",
];
/// `ALL` omits these if the job cannot write to their directory.
const DIRECTORIES: [&str; 4] = ["HOME", "TEMP", "TMP", "TMPDIR"];
/// `ALL` omits these if the user has chosen the image, which then has its own software.
const SEARCH_PATHS: [&str; 4] = ["LD_LIBRARY_PATH", "PATH", "PYTHONHOME", "PYTHONPATH"];
/// The functions that bash exports, such as `module`. The API does not allow their names, so the
/// shim takes them out of other variables.
const FUNCTION_PREFIX: &str = "BASH_FUNC_";
const VARIABLE_BYTES_MAX: usize = (128 << 10) - "=\0".len();

/// What decides about some variables.
pub(super) struct Container<'a> {
    pub(super) has_own_image: bool,
    pub(super) can_write: &'a dyn Fn(&str) -> bool,
}

/// The variables for the value of `--export`: `ALL`, `NONE`, names and `NAME=VALUE`.
pub(super) fn variables(
    export: &str,
    own: &BTreeMap<String, String>,
    container: &Container<'_>,
) -> Result<BTreeMap<String, String>, CliError> {
    let items = split(export);
    let is_all = items.iter().any(|item| item.eq_ignore_ascii_case("ALL"));
    let mut variables = outside_of_job(own);
    // As in Slurm, a job has the home directory even with `NONE`.
    variables.retain(|name, value| (is_all || name == "HOME") && is_copied(name, value, container));
    let is_named = |name: &str| items.iter().any(|item| item == name);
    let functions = own.iter().filter(|(name, value)| {
        name.starts_with(FUNCTION_PREFIX)
            && (is_all && !container.has_own_image || is_named(name))
            && name.len() + value.len() + NAME_BYTES_MAX <= VARIABLE_BYTES_MAX
    });
    for (index, (name, value)) in functions.enumerate() {
        variables.insert(format!("SLURM_EXPORTED_{index}"), format!("{name}={value}"));
    }
    let is_keyword = |item: &&String| ["ALL", "NONE", "NIL"].contains(&&*item.to_uppercase());
    for item in items
        .iter()
        .filter(|item| !is_keyword(item) && !item.starts_with(FUNCTION_PREFIX))
    {
        let (name, value) = match item.split_once('=') {
            Some((name, value)) => (name, Some(value)),
            None => (item.as_str(), own.get(item).map(String::as_str)),
        };
        if !is_valid_name(name) {
            let example = "names of letters, digits and _ that do not begin with GO_ or GODOCKER_";
            return Err(invalid("export", name, example));
        }
        variables.extend(value.map(|value| (name.into(), value.into())));
    }
    Ok(variables)
}

/// The names in the value of `--export`, and those of the user's directories.
pub(super) fn names(export: &str) -> Vec<String> {
    let items = split(export);
    items
        .iter()
        .filter_map(|item| item.split('=').next())
        .chain(DIRECTORIES)
        .map(String::from)
        .collect()
}

/// The variables without what the cluster has set for the job in which this program may run.
fn outside_of_job(own: &BTreeMap<String, String>) -> BTreeMap<String, String> {
    let mut variables = own.clone();
    let Some(job_dir) = own.get("GO_JOBDIR") else {
        return variables;
    };
    let defaults = own.get("GO_DEFAULTS").map_or("", String::as_str);
    variables.retain(|name, value| {
        let is_default = defaults
            .split(' ')
            .any(|default| default.split_once('=') == Some((name, value)));
        let is_temporary = DIRECTORIES.contains(&name.as_str())
            && (value == job_dir || own.get("SLURM_TMPDIR") == Some(value));
        !is_default && !is_temporary && !name.starts_with("PMI_")
    });
    if let Some(file) = own.get("GO_BASH_ENV") {
        variables.insert("BASH_ENV".into(), file.clone());
    }
    // A job that submits itself again would lengthen it each time.
    if let Some((dir, _)) = own
        .get("GO_API_SOCKET")
        .and_then(|socket| socket.rsplit_once('/'))
        && let Some(path) = variables.get_mut("PATH")
    {
        *path = Vec::from_iter(path.split(':').filter(|entry| !entry.starts_with(dir))).join(":");
    }
    variables
}

fn is_copied(name: &str, value: &str, container: &Container<'_>) -> bool {
    let is_omitted = OMITTED.contains(&name)
        || OMITTED_PREFIXES.iter().any(|it| name.starts_with(it))
        || DIRECTORIES.contains(&name) && !(container.can_write)(value)
        || SEARCH_PATHS.contains(&name) && container.has_own_image;
    is_valid_name(name) && name.len() + value.len() <= VARIABLE_BYTES_MAX && !is_omitted
}

/// False also for the functions that bash exports, such as `BASH_FUNC_module%%`.
fn is_valid_name(name: &str) -> bool {
    name.starts_with(|c: char| !c.is_ascii_digit())
        && name.len() <= NAME_BYTES_MAX
        && name.chars().all(|c| c.is_ascii_alphanumeric() || c == '_')
        && !RESERVED_PREFIXES.iter().any(|it| name.starts_with(it))
}

/// Splits at commas. A value in quotes may contain them.
fn split(list: &str) -> Vec<String> {
    let (mut items, mut item, mut quote) = (Vec::new(), String::new(), None);
    for c in list.chars() {
        match (c, quote) {
            (',', None) => items.push(std::mem::take(&mut item)),
            ('"' | '\'', None) if item.ends_with('=') => quote = Some(c),
            (_, Some(open)) if c == open => quote = None,
            _ => item.push(c),
        }
    }
    items.push(item);
    items.retain(|item| !item.is_empty());
    items
}

#[cfg(test)]
mod tests {
    use super::*;

    fn exported(export: &str, has_own_image: bool) -> Result<String, CliError> {
        let own = "A=1 BASH_FUNC_f%%=x GOCTL_TOKEN=t GO_JOB_ID=1 HOME=/home/a PATH=/p \
            SLURM_JOB_ID=1 TMPDIR=/run/t";
        let own = own.split(' ').filter_map(|pair| pair.split_once('='));
        let own = own.map(|(name, value)| (name.to_owned(), value.to_owned()));
        let container = Container {
            has_own_image,
            can_write: &|path| path.starts_with("/home/"),
        };
        let all = variables(export, &own.collect(), &container)?;
        let all: Vec<String> = all.iter().map(|(k, v)| format!("{k}={v}")).collect();
        Ok(all.join(" "))
    }

    #[test]
    fn all_omits_the_token_and_what_the_job_cannot_use() {
        let all = exported("ALL", false).unwrap();
        assert!(
            all.starts_with("A=1 HOME=/home/a PATH=/p SLURM_EXPORTED_0=BASH_FUNC_"),
            "{all}"
        );
        assert_eq!(exported("ALL", true).unwrap(), "A=1 HOME=/home/a");
    }

    #[test]
    fn named_variables_are_always_exported() {
        assert_eq!(exported("NONE", false).unwrap(), "HOME=/home/a");
        let named = exported("PATH,UNSET,B='x,y',C=a=b", true).unwrap();
        assert_eq!(named, "B=x,y C=a=b HOME=/home/a PATH=/p");
        assert!(exported("GO_JOB_ID", false).is_err());
    }
}
