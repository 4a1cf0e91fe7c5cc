//! `admin user leave`: show and settle what a person has in the cluster.

use api_types::users::leaving::{Belongings, LeaveRequest};
use notation::leaving::{sections, summary};
use reqwest::Method;

use crate::client::{Request, percent_encode};
use crate::error::CliError;
use crate::output::format::sanitize;
use crate::session::Session;

pub(super) async fn run(
    session: &Session,
    name: &str,
    steps: &LeaveRequest,
) -> Result<(), CliError> {
    let user = format!("/users/{}", percent_encode(name));
    let only_shows = *steps == LeaveRequest::default();
    let request = match only_shows {
        true => Request::get(format!("{user}/belongings")),
        false => Request::new(Method::POST, format!("{user}/leave")).body(steps)?,
    };
    let left: Belongings = session.client()?.request_json(&request).await?;
    session.output.print_one(&left, |_| text(name, &left))?;
    session.output.status(&match only_shows {
        true => "nothing was changed; add --disable, --cancel and --give-to USER".into(),
        false => sanitize(&summary(name, steps)),
    });
    Ok(())
}

fn text(name: &str, belongings: &Belongings) -> String {
    let state = if belongings.disabled {
        "disabled"
    } else {
        "enabled"
    };
    let mut text = format!("The account {} is {state}.\n", sanitize(name));
    for section in sections(belongings) {
        text += &format!("{}: {}\n", section.heading, section.count);
        for row in section.rows {
            text += &format!("  {}\n", sanitize(&row.cells.join("  ")));
        }
    }
    text
}
