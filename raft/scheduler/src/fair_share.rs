//! Fair share over the tree of projects and their users.
//!
//! The cluster is divided between the active projects by their shares, and each project's part
//! equally between its active users. A user is active while they have tasks on nodes or in the
//! queue. The factor compares that part with the user's decayed usage.
//!
//! Two rules differ from Slurm's Fair Tree. Only the user's own usage counts, so a heavy colleague
//! does not lower the factor. And it is their usage in all projects together, while they divide the
//! part of only one project, so spreading work over projects gains nothing.
//!
//! CPU, memory and GPUs are compared as in Dominant Resource Fairness: what counts is the resource
//! of which the user has the largest part.

use alloc::collections::{BTreeMap, BTreeSet};
use core::f64::consts::LN_2;
use core::iter;

use model::scheduling::association::Association;
use model::scheduling::decay::FRACTION_BITS;
use model::users::UserName;
use model::{Millis, Resources, State, Timestamp};

/// A pass counts each of its placements as if it had run this long. Users therefore take turns when
/// many nodes become free at once.
const PLACEMENT_CHARGE: Millis = Millis::seconds(60);

/// The shares and usage of the active users at one moment.
pub struct FairShare<'a> {
    state: &'a State,
    now: Timestamp,
    capacity: Resources,
    users: BTreeMap<&'a UserName, ActiveUser<'a>>,
    projects: BTreeMap<&'a str, ActiveProject>,
    /// The shares of the projects that are someone's [`ActiveUser::main_project`].
    total_shares: f64,
    /// The usage of the active users, plus one placement charge of the whole cluster.
    total_usage: f64,
}

struct ActiveUser<'a> {
    usage: f64,
    projects: BTreeSet<&'a str>,
    /// The project with the most shares per active user.
    main_project: &'a str,
}

struct ActiveProject {
    shares: f64,
    users: u32,
    /// The users whose main project it is.
    main_users: u32,
}

/// Where a user stands for jobs in one project.
#[derive(Clone, Copy, PartialEq, Debug)]
pub struct Standing {
    /// True if the user has tasks of the project on nodes or in the queue. Otherwise the other
    /// fields are as if they had.
    pub is_active: bool,
    /// The part of the cluster that the user is entitled to, 0 to 1.
    pub share: f64,
    /// The user's part of the decayed usage of all active users, in all projects, 0 to 1.
    pub usage: f64,
    /// `share / (share + usage)`: 1 without usage, 0.5 at the entitlement, towards 0 beyond it.
    pub factor: f64,
}

impl<'a> FairShare<'a> {
    /// Computes the shares. Takes time in proportion to the nodes, classes and users with jobs.
    pub fn of(state: &'a State, now: Timestamp) -> FairShare<'a> {
        let classes = state.pending_classes();
        let pending = classes.map(|(class, _)| (&class.owner, class.spec.project.as_str()));
        let pending = pending.collect::<BTreeSet<_>>().into_iter();
        FairShare::new(state, now, FairShare::capacity_of(state), pending)
    }

    /// The total capacity of the schedulable nodes.
    pub fn capacity_of(state: &State) -> Resources {
        let nodes = state.nodes().filter(|node| node.is_schedulable());
        nodes.fold(Resources::default(), |sum, node| sum.plus(&node.capacity()))
    }

    /// `pending` are the owners and projects of all classes, ordered by owner.
    pub(crate) fn new(
        state: &'a State,
        now: Timestamp,
        capacity: Resources,
        pending: impl Iterator<Item = (&'a UserName, &'a str)>,
    ) -> FairShare<'a> {
        let mut shares = FairShare {
            state,
            now,
            capacity,
            users: BTreeMap::new(),
            projects: BTreeMap::new(),
            total_shares: 0.0,
            total_usage: 0.0,
        };
        let mut pending = pending.peekable();
        for user in state.users_with_jobs() {
            let projects = iter::from_fn(|| pending.next_if(|(owner, _)| *owner == user));
            shares.add_user(user, projects.map(|(_, project)| project).collect());
        }
        let usages = shares.users.values().map(|user| user.usage);
        shares.total_usage = shares.charge_weight() + usages.sum::<f64>();
        shares.assign_main_projects();
        shares
    }

    /// Returns where a user stands for jobs in a project.
    pub fn standing(&self, user: &UserName, project: &str) -> Standing {
        let (member, active) = (self.users.get(user), self.projects.get(project));
        let is_active = member.is_some_and(|member| member.projects.contains(project));
        let shares = active.map_or_else(|| shares_of(self.state, project), |active| active.shares);
        let (users, main_users) = active.map_or((0, 0), |it| (it.users, it.main_users));
        let users = match member {
            Some(member) if member.main_project == project => main_users,
            Some(_) => users + u32::from(!is_active),
            None => main_users + 1,
        };
        let is_new = !is_active && main_users == 0;
        let total_shares = self.total_shares + if is_new { shares } else { 0.0 };
        let share = shares / total_shares / f64::from(users);
        let usage = match member {
            Some(member) => member.usage / self.total_usage,
            None => self.usage_of(user) / (self.total_usage + self.usage_of(user)),
        };
        Standing {
            is_active,
            share,
            usage,
            factor: share / (share + usage),
        }
    }

    /// The part of the cluster that a project is entitled to, or would be if it were active.
    pub fn project_share(&self, project: &str) -> f64 {
        let is_counted = (self.projects.get(project)).is_some_and(|it| it.main_users > 0);
        let shares = shares_of(self.state, project);
        shares / (self.total_shares + if is_counted { 0.0 } else { shares })
    }

    /// The active users of each project, as pairs of project and user.
    pub fn active(&self) -> impl Iterator<Item = (&'a str, &'a UserName)> {
        let users = self.users.iter();
        users.flat_map(|(name, user)| user.projects.iter().map(move |project| (*project, *name)))
    }

    /// The decayed average of what a user has had in a project: millicpus, bytes and GPUs.
    pub fn average(&self, user: &UserName, project: &str) -> [f64; 3] {
        let association = self.state.association(user, project);
        association.map_or([0.0; 3], |it| self.average_of(it))
    }

    /// The largest part of the cluster that these resources are in any dimension.
    pub fn dominant_share(&self, resources: &Resources) -> f64 {
        self.dominant(fractional_amounts(resources))
    }

    /// Adds a placement of the current pass.
    pub(crate) fn charge(&mut self, user: &UserName, resources: &Resources) {
        let usage = self.dominant_share(resources) * self.charge_weight();
        if let Some(user) = self.users.get_mut(user) {
            user.usage += usage;
        }
    }

    /// Adds a user if they are active. `projects` are those in which they have pending jobs.
    fn add_user(&mut self, name: &'a UserName, mut projects: BTreeSet<&'a str>) {
        let associations = self.state.associations_of(name).inspect(|(project, it)| {
            if it.usage.allocated() != Resources::default() {
                projects.insert(project);
            }
        });
        let usage = self.usage_in(associations);
        for project in &projects {
            let state = self.state;
            let active = self
                .projects
                .entry(project)
                .or_insert_with(|| ActiveProject {
                    shares: shares_of(state, project),
                    users: 0,
                    main_users: 0,
                });
            active.users += 1;
        }
        if let Some(&main_project) = projects.first() {
            let user = ActiveUser {
                usage,
                projects,
                main_project,
            };
            self.users.insert(name, user);
        }
    }

    fn assign_main_projects(&mut self) {
        for user in self.users.values_mut() {
            let per_user = |name: &str| {
                let project = &self.projects[name];
                project.shares / f64::from(project.users)
            };
            let names = user.projects.iter().copied();
            let best = names.max_by(|one, other| per_user(one).total_cmp(&per_user(other)));
            user.main_project = best.unwrap_or(user.main_project);
            if let Some(project) = self.projects.get_mut(user.main_project) {
                self.total_shares += if project.main_users == 0 {
                    project.shares
                } else {
                    0.0
                };
                project.main_users += 1;
            }
        }
    }

    /// The part of the cluster that a user has had on average.
    fn usage_of(&self, user: &UserName) -> f64 {
        self.usage_in(self.state.associations_of(user))
    }

    fn usage_in(&self, associations: impl Iterator<Item = (&'a str, &'a Association)>) -> f64 {
        let averages = associations.map(|(_, association)| self.average_of(association));
        self.dominant(averages.fold([0.0; 3], |sum, average| {
            core::array::from_fn(|index| sum[index] + average[index])
        }))
    }

    fn average_of(&self, association: &Association) -> [f64; 3] {
        let half_life = self.state.policy().scheduler.half_life;
        let average = association.usage.average(self.now, half_life);
        average.map(|value| value as f64 / (1_u64 << FRACTION_BITS) as f64)
    }

    fn dominant(&self, amounts: [f64; 3]) -> f64 {
        let dimensions = amounts.into_iter().zip(self.capacity.amounts());
        let dimensions = dimensions.filter(|(_, capacity)| *capacity > 0);
        dimensions.fold(0.0, |max, (amount, capacity)| {
            (amount / capacity as f64).max(max)
        })
    }

    /// The weight of the last [`PLACEMENT_CHARGE`] in a decayed average.
    fn charge_weight(&self) -> f64 {
        let half_life = self.state.policy().scheduler.half_life;
        (LN_2 * PLACEMENT_CHARGE.0 as f64 / half_life.0 as f64).min(1.0)
    }
}

fn shares_of(state: &State, project: &str) -> f64 {
    state.project(project).map_or(1, |it| it.shares).into()
}

/// Like [`Resources::amounts`], with the shares among the GPUs.
pub fn fractional_amounts(resources: &Resources) -> [f64; 3] {
    let gpus = resources.all_gpu_parts() as f64 / f64::from(model::resource::GPU_PARTS);
    [resources.cpu.0 as f64, resources.memory.0 as f64, gpus]
}
