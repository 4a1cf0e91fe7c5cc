//! Templates: job requests that users save to submit them later.

use api_types::jobs::request::JobRequest;
use api_types::jobs::template::{Template, TemplateList};
use model::command::{Command, RemoveTemplate};
use model::jobs::template;
use model::limits::TEMPLATE_BYTES_MAX;
use model::{State, Timestamp};

use super::caller::Caller;
use super::error::Error;
use super::{Stored, convert};

impl Caller {
    /// Lists the caller's templates, without their requests.
    pub(crate) fn list_templates(&self) -> Result<TemplateList, Error> {
        let state = self.read()?;
        let items = state.templates_of(self.name()).map(summary).collect();
        Ok(TemplateList { items })
    }

    /// Returns a template of the caller.
    pub(crate) fn show_template(&self, name: &str) -> Result<Template, Error> {
        let state = self.read()?;
        self.find_template(&state, name)
    }

    /// Creates or updates a template of the caller.
    pub(crate) async fn put_template(
        &self,
        name: String,
        request: &JobRequest,
    ) -> Result<Stored<Template>, Error> {
        let request = serde_json::to_string(request);
        let request = request.map_err(|error| Error::internal(error.to_string()))?;
        if request.len() > TEMPLATE_BYTES_MAX {
            let hint = "keep a long script in a volume, and call it from the template";
            return Err(Error::too_large("the template", TEMPLATE_BYTES_MAX, hint));
        }
        let is_new = self.service.state().template(self.name(), &name).is_none();
        let template = template::Template {
            user: self.name().clone(),
            name: name.clone(),
            request,
            // `apply` sets it, from the cluster's clock.
            changed_at: Timestamp(0),
        };
        let state = self.apply_and_read(Command::PutTemplate(template)).await?;
        let object = self.find_template(&state, &name)?;
        Ok(Stored { is_new, object })
    }

    /// Deletes a template of the caller.
    pub(crate) async fn remove_template(&self, name: String) -> Result<(), Error> {
        let user = self.name().clone();
        let remove = RemoveTemplate { user, name };
        self.apply(Command::RemoveTemplate(remove)).await
    }

    fn find_template(&self, state: &State, name: &str) -> Result<Template, Error> {
        let template = state.template(self.name(), name);
        let template = template.ok_or_else(|| Error::unknown("template", name))?;
        let spec = serde_json::from_str(&template.request);
        Ok(Template {
            spec: Some(spec.map_err(|error| Error::internal(error.to_string()))?),
            ..summary(template)
        })
    }
}

fn summary(template: &template::Template) -> Template {
    Template {
        name: template.name.clone(),
        changed_at: convert::time(template.changed_at),
        spec: None,
    }
}
