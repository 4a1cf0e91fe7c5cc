//! Finds the templates of a user, and the analyses that are offered to one.

use alloc::string::String;

use super::State;
use crate::jobs::template::Template;
use crate::users::UserName;

impl State {
    /// Returns a template.
    pub fn template(&self, user: &UserName, name: &str) -> Option<&Template> {
        self.templates.get(&(user.clone(), String::from(name)))
    }

    /// All templates of one user by name.
    pub fn templates_of(&self, user: &UserName) -> impl Iterator<Item = &Template> + use<'_> {
        let user = user.clone();
        (self.templates.range((user.clone(), String::new())..))
            .map(|(_, template)| template)
            .take_while(move |template| template.user == user)
    }

    /// The analyses that a user may see and run, by owner and name.
    pub fn analyses_for<'a>(&'a self, user: &'a UserName) -> impl Iterator<Item = &'a Template> {
        self.templates
            .values()
            .filter(move |template| self.is_offered_to(template, user))
    }

    /// True for an analysis that is the user's own, or offered to a project of that user.
    pub fn is_offered_to(&self, template: &Template, user: &UserName) -> bool {
        let is_own = template.offer.is_some() && template.user == *user;
        is_own || self.offering_projects(template, user).next().is_some()
    }

    /// The projects of a user to which an analysis is offered.
    pub fn offering_projects<'a>(
        &'a self,
        template: &'a Template,
        user: &'a UserName,
    ) -> impl Iterator<Item = &'a String> {
        let projects = template.offer.iter().flat_map(|offer| &offer.projects);
        projects.filter(move |project| self.member_project(user, project).is_some())
    }
}
