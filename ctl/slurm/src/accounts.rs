//! `sacctmgr` and `sshare`, as far as tools ask them for the accounts (projects) of the user.

use api_types::projects::{DEFAULT_PROJECT, ProjectList};

use super::columns::{Field, Layout, sized};
use super::context::Context;
use super::options::{Options, Support, Syntax, items, refused};
use ctl::error::CliError;

pub(super) const SACCTMGR: Syntax = Syntax {
    usage: "sacctmgr [OPTIONS] list user|account|association|cluster [USER] [format=FIELDS]",
    tables: &[&[(
        Support::Works,
        &["s associations", "n noheader", "p parsable", "P parsable2"],
    )]],
    runs_program: false,
};

pub(super) const SSHARE: Syntax = Syntax {
    usage: "sshare [OPTIONS]",
    tables: &[&[
        (
            Support::Works,
            &[
                "o format=",
                "n noheader",
                "p parsable",
                "P parsable2",
                "U Users",
                "u users=",
            ],
        ),
        (
            Support::Refused("use goctl fairshare"),
            &["A accounts=", "a all", "l long"],
        ),
    ]],
    runs_program: false,
};

const DEFAULT_FORMAT: &str = "Account,User";

/// The fields of a project, by its name.
const FIELDS: &[Field<String>] = &[
    sized("", "Account", 20, |name, _| name.clone()),
    sized("", "User", 10, |_, context| context.me.user.name.clone()),
    sized("", "Cluster", 10, |_, context| context.me.cluster.clone()),
    sized("", "DefaultAccount", 14, |_, _| DEFAULT_PROJECT.into()),
];

pub(super) async fn sacctmgr(context: &Context<'_>, options: &Options) -> Result<u8, CliError> {
    let unsupported = || {
        let what = format!("`sacctmgr {}`", options.args.join(" "));
        refused(&what, "use goctl projects, goctl quota or goctl admin")
    };
    let [verb, entity, conditions @ ..] = &options.args[..] else {
        return Err(unsupported());
    };
    let is_known = |prefix: &&str| entity.to_lowercase().starts_with(*prefix);
    if !["list", "show"].contains(&verb.as_str())
        || !["user", "acc", "ass", "cluster"].iter().any(is_known)
    {
        return Err(unsupported());
    }
    let (mut format, mut users) = (DEFAULT_FORMAT, Vec::new());
    for condition in conditions {
        let (key, value) = condition.split_once('=').unwrap_or(("", condition));
        match (key.to_lowercase().as_str(), value.to_lowercase().as_str()) {
            ("format", _) => format = value,
            ("", "where" | "withassoc") => {}
            ("" | "name" | "user" | "users", _) => users.push(value),
            _ => return Err(unsupported()),
        }
    }
    if is_known(&"cluster") {
        let format = items(if format == DEFAULT_FORMAT {
            "Cluster"
        } else {
            format
        });
        let layout = Layout::of_accounting_command(FIELDS, "", options, &format)?;
        return layout.print(&[String::new()], context).map(|()| 0);
    }
    print(context, options, &users, format).await
}

pub(super) async fn sshare(context: &Context<'_>, options: &Options) -> Result<u8, CliError> {
    let format = options.get("format").unwrap_or(DEFAULT_FORMAT);
    print(context, options, &options.list("users"), format).await
}

async fn print(
    context: &Context<'_>,
    options: &Options,
    users: &[&str],
    format: &str,
) -> Result<u8, CliError> {
    let me = &context.me.user.name;
    if users.iter().any(|user| context.account(user) != me) {
        return Err(refused("listing another user", "use goctl projects"));
    }
    let layout = Layout::of_accounting_command(FIELDS, "Partition QOS", options, &items(format))?;
    let projects: ProjectList = context.get("/projects").await?;
    let own = projects.items.into_iter();
    let own = own.filter(|it| it.open_to_all || it.members.contains(me));
    let names: Vec<String> = own.map(|project| project.name).collect();
    layout.print(&names, context).map(|()| 0)
}
