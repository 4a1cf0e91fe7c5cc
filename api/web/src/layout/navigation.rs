//! The sidebar, which is a menu on narrow screens.

use api_types::users::Role;
use api_types::users::Role::{Admin, Operator, User};
use axum::http::Uri;
use maud::{Markup, html};

use crate::assets;
use crate::session::Session;

/// Label, path, and the role that a page needs; `None` if it needs no session.
type Link = (&'static str, &'static str, Option<Role>);

const GROUPS: [(&str, &[Link]); 5] = [
    (
        "",
        &[
            ("Overview", "/", Some(User)),
            ("Analyses", "/analyses", Some(User)),
            ("Results", "/results", Some(User)),
            ("Jobs", "/jobs", Some(User)),
            ("Submit", "/submit", Some(User)),
            ("Apps", "/apps", Some(User)),
            ("Storage", "/storage", Some(User)),
            ("Schedules", "/schedules", Some(User)),
        ],
    ),
    (
        "Cluster",
        &[
            ("Nodes", "/nodes", Some(User)),
            ("Queues", "/queues", Some(User)),
            ("Projects", "/projects", Some(User)),
            ("Fair share", "/fair-share", Some(User)),
            ("Usage", "/usage", Some(User)),
        ],
    ),
    (
        "Account",
        &[
            ("Profile", "/account", Some(User)),
            ("Tokens", "/tokens", Some(User)),
            ("SSH keys", "/keys", Some(User)),
            ("Secrets", "/secrets", Some(User)),
        ],
    ),
    (
        "Administration",
        &[
            ("Heads", "/admin/heads", Some(Operator)),
            ("Join tokens", "/admin/join-tokens", Some(Admin)),
            ("Users", "/admin/users", Some(Admin)),
            ("Policy", "/admin/policy", Some(Admin)),
            (
                "Identity providers",
                "/admin/identity-providers",
                Some(Admin),
            ),
            ("Announcement", "/admin/announcement", Some(Admin)),
            ("Audit log", "/admin/audit", Some(Admin)),
        ],
    ),
    (
        "Help",
        &[
            ("Handbook", "/docs", None),
            ("Get goctl", "/download", None),
        ],
    ),
];

/// A change of the theme leads to `return_to`.
pub(super) fn sidebar(
    session: Option<&Session>,
    uri: &Uri,
    theme: Option<&str>,
    return_to: &str,
) -> Markup {
    let is_visible = |(_, _, role): &&Link| {
        role.is_none_or(|role| session.is_some_and(|session| session.has_role(role)))
    };
    let is_current = |path: &str| {
        let rest = uri.path().strip_prefix(path);
        rest.is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
    };
    html! {
        header .sidebar {
            a .brand href="/" {
                img src=(assets::url("icon.svg")) alt="" width="20" height="20";
                (session.map_or("GO-Docker", |session| &session.me.cluster))
            }
            button .menu-button popovertarget="menu" { "Menu" }
            nav #menu popover aria-label="Main" {
                @for (heading, links) in GROUPS {
                    @if links.iter().any(|link| is_visible(&link)) {
                        @if !heading.is_empty() { p .group { (heading) } }
                        @for (label, path, _) in links.iter().filter(is_visible) {
                            a href=(path) aria-current=[is_current(path).then_some("page")] {
                                (label)
                            }
                        }
                    }
                }
                (footer(session, theme, return_to))
            }
        }
    }
}

fn footer(session: Option<&Session>, theme: Option<&str>, return_to: &str) -> Markup {
    html! {
        div .sidebar-footer {
            form .segments method="post" action="/theme" aria-label="Theme" {
                input type="hidden" name="next" value=(return_to);
                @for (value, label) in [("light", "Light"), ("dark", "Dark"), ("system", "Auto")] {
                    button name="theme" value=(value)
                        aria-pressed=(theme.unwrap_or("system") == value) { (label) }
                }
            }
            @if let Some(session) = session {
                form .row.spread method="post" action="/logout" {
                    strong .clip { (session.name()) }
                    button .small { "Log out" }
                }
            } @else {
                a href="/login" { "Log in" }
            }
        }
    }
}
