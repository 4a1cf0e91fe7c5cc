//! Creates, updates and removes templates, and the apps of the site.

use alloc::format;
use alloc::vec::Vec;

use crate::apply::{ApplyContext, check_name, invalid, limit_exceeded, not_found};
use crate::command::{ObjectKind, Rejection, RemoveTemplate, Reply, SetApp};
use crate::jobs::template::{SITE, Template};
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
        })
    }

    pub(in crate::apply) fn put_template(
        &mut self,
        template: Template,
    ) -> Result<Reply, Rejection> {
        self.user(&template.user)?;
        self.store_template(template)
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
