//! Creates, updates and removes templates, analyses, and the apps of the site.

use alloc::format;
use alloc::vec::Vec;

use crate::apply::{ApplyContext, check_name, invalid, limit_exceeded, not_found};
use crate::command::{ObjectKind, Rejection, RemoveTemplate, Reply, SetApp};
use crate::jobs::template::{OFFER_PROJECTS_MAX, SITE, Template};
use crate::limits::{TEMPLATE_BYTES_MAX, TEMPLATES_MAX, TEMPLATES_PER_USER_MAX};
use crate::table::RecordKey;

impl ApplyContext<'_> {
    pub(in crate::apply) fn set_app(&mut self, app: SetApp) -> Result<Reply, Rejection> {
        let SetApp { name, definition } = app;
        let Some(request) = definition else {
            return self.remove_template(RemoveTemplate { user: SITE, name });
        };
        self.store_template(Template {
            user: SITE,
            name,
            request,
            changed_at: self.now(),
            uploads: Vec::new(),
            lacks_read: false,
            offer: None,
        })
    }

    pub(in crate::apply) fn put_template(
        &mut self,
        template: Template,
    ) -> Result<Reply, Rejection> {
        self.user(&template.user)?;
        self.check_offer(&template)?;
        self.store_template(template)
    }

    /// A template stays of its kind, so that no schedule gets an analysis.
    fn check_offer(&self, template: &Template) -> Result<(), Rejection> {
        let name = &template.name;
        if let Some(earlier) = self.state.template(&template.user, name)
            && earlier.offer.is_some() != template.offer.is_some()
        {
            let kind = if earlier.offer.is_some() {
                "an analysis"
            } else {
                "the template of a job"
            };
            let what = format!("{name} is {kind}: remove it first, or choose another name");
            return Err(Rejection::Conflict { what });
        }
        let Some(offer) = &template.offer else {
            return Ok(());
        };
        if offer.projects.len() > OFFER_PROJECTS_MAX {
            return Err(limit_exceeded(
                "projects of one analysis",
                OFFER_PROJECTS_MAX,
            ));
        }
        for project in &offer.projects {
            if self.state.member_project(&template.user, project).is_none() {
                return Err(not_found(ObjectKind::Project, project));
            }
        }
        Ok(())
    }

    /// A later project with the same name must not inherit the analyses of a removed one.
    pub(in crate::apply) fn withdraw_offers(&mut self, project: &str) {
        let templates = self.state.templates.clone();
        for (key, template) in &templates {
            let mut template = template.clone();
            if let Some(offer) = &mut template.offer
                && offer.projects.remove(project)
            {
                self.mark_dirty(RecordKey::Template(key.0.clone(), key.1.clone()));
                self.state.templates.insert_mut(key.clone(), template);
            }
        }
    }

    fn store_template(&mut self, mut template: Template) -> Result<Reply, Rejection> {
        let (user, name) = (template.user.clone(), template.name.clone());
        check_name(&name)?;
        if template.request.len() > TEMPLATE_BYTES_MAX {
            let message = format!("at most {TEMPLATE_BYTES_MAX} bytes");
            return Err(invalid("template", message));
        }
        if self.state.template(&user, &name).is_none() {
            if self.state.templates_of(&user).count() >= TEMPLATES_PER_USER_MAX {
                let name = if user == SITE {
                    "apps".into()
                } else {
                    format!("templates of {user}")
                };
                return Err(limit_exceeded(&name, TEMPLATES_PER_USER_MAX));
            }
            if self.state.templates.size() >= TEMPLATES_MAX {
                return Err(limit_exceeded("templates", TEMPLATES_MAX));
            }
        }
        for id in &template.uploads {
            self.upload("uploads", &user, *id)?;
        }
        template.changed_at = self.now();
        template.lacks_read = self.caller_lacks_read();
        self.mark_dirty(RecordKey::Template(user.clone(), name.clone()));
        self.state.templates.insert_mut((user, name), template);
        Ok(Reply::Done)
    }

    pub(in crate::apply) fn remove_template(
        &mut self,
        remove: RemoveTemplate,
    ) -> Result<Reply, Rejection> {
        let using = self
            .state
            .schedules_of(&remove.user)
            .find(|schedule| schedule.spec.template == remove.name);
        if let Some(schedule) = using {
            let what = format!(
                "schedule {} uses this template: remove the schedule first",
                schedule.name
            );
            return Err(Rejection::Conflict { what });
        }
        let key = (remove.user, remove.name);
        if !self.state.templates.remove_mut(&key) {
            return Err(not_found(ObjectKind::Template, key.1));
        }
        self.mark_dirty(RecordKey::Template(key.0, key.1));
        Ok(Reply::Done)
    }
}
