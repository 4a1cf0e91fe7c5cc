//! Finds schedules.

use alloc::string::String;

use super::State;
use crate::jobs::schedule::Schedule;
use crate::users::UserName;

impl State {
    /// The schedules of all users.
    pub fn schedules(&self) -> impl Iterator<Item = &Schedule> {
        self.schedules.values()
    }

    /// Returns a schedule.
    pub fn schedule(&self, user: &UserName, name: &str) -> Option<&Schedule> {
        self.schedules.get(&(user.clone(), String::from(name)))
    }

    /// All schedules of one user by name.
    pub fn schedules_of(&self, user: &UserName) -> impl Iterator<Item = &Schedule> + use<'_> {
        let user = user.clone();
        (self.schedules.range((user.clone(), String::new())..))
            .map(|(_, schedule)| schedule)
            .take_while(move |schedule| schedule.user == user)
    }
}
