//! Finds the templates of a user.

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
}
