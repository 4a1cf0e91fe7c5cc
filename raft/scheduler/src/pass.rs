//! One pass over the pending classes.
//!
//! During a pass, free resources only shrink and usage only grows. What blocks one task therefore
//! blocks the rest of its class ([`model::scheduling::class::JobClass`]), which is skipped, and the
//! length of the queue needs no limit.

use alloc::boxed::Box;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use core::mem;
use core::ops::ControlFlow;

use model::cluster::policy::QuotaExceededAction;
use model::command::{CommitPlan, Placement, Preemption};
use model::limits::PLAN_MAX;
use model::scheduling::association::Association;
use model::scheduling::blocked::BlockedReason;
use model::scheduling::class::JobClass;
use model::since;
use model::users::UserName;
use model::{AttemptId, JobId, State, TaskId, Timestamp};

use crate::class_cache::ClassCache;
use crate::cluster::{Cluster, Match, RESOURCES_MIN, Slot};
use crate::pending_queue::{ClassCursor, PendingQueue, Ranking, request_indices};
use crate::policy::{self, JobSummary, PriorityPolicy};
use crate::quota_tracker::QuotaTracker;
use crate::request::Request;

/// The state of a pass.
pub(crate) struct Pass<'a> {
    pub(crate) state: &'a State,
    pub(crate) now: Timestamp,
    pub(crate) cluster: &'a mut Cluster,
    pub(crate) quotas: QuotaTracker<'a>,
    pub(crate) ranking: Ranking<'a>,
    pub(crate) plan: CommitPlan,
    classes: &'a ClassCache,
    planned_starts: u32,
    /// True once a promoted job has a planned start. Wrong estimates could delay it for ever.
    distrusts_estimates: bool,
    /// The users who have a planned start.
    planned_users: BTreeSet<&'a UserName>,
    in_backoff: &'a BTreeSet<TaskId>,
    /// Blocked classes whose start is planned only once a later job might be placed.
    blocked: Vec<ClassCursor<'a>>,
    /// Requests with a planned start and their tiers, until [`Pass::keep_quotas_from`] counts them.
    awaiting_quota: Vec<(usize, Request<'a>, Vec<Match>)>,
}

/// What becomes of a class after one of its requests.
enum Next {
    /// Its next request is considered at its turn.
    Continue,
    /// It is blocked, and may get a planned start.
    Wait,
    /// The pass is done with it.
    Drop,
}

impl<'a> Pass<'a> {
    /// Begins a pass in the order of `policy`, or else of the cluster's policy.
    pub(crate) fn new(
        cluster: &'a mut Cluster,
        classes: &'a ClassCache,
        state: &'a State,
        in_backoff: &'a BTreeSet<TaskId>,
        now: Timestamp,
        policy: Option<Box<dyn PriorityPolicy + 'a>>,
    ) -> Pass<'a> {
        let configured = || policy::configured(state, classes, cluster.capacity(), now);
        let ranking = Ranking::new(state, policy.unwrap_or_else(configured));
        Pass {
            state,
            now,
            cluster,
            quotas: QuotaTracker::of(state, now),
            ranking,
            plan: CommitPlan::default(),
            classes,
            planned_starts: 0,
            distrusts_estimates: false,
            planned_users: BTreeSet::new(),
            in_backoff,
            blocked: Vec::new(),
            awaiting_quota: Vec::new(),
        }
    }

    /// Considers classes in order, until nothing more can start.
    pub(crate) fn run(mut self) -> CommitPlan {
        let has_preemption = self.cluster.has_reclaimable_nodes();
        let mut queue = PendingQueue::new(self.classes(), &self.ranking);
        while (has_preemption || self.cluster.may_fit(&RESOURCES_MIN))
            && queue.has_remaining(|class| self.may_act(class))
            && let Some((_, class)) = queue.pop(&self.ranking)
            && self.visit(class, &mut queue).is_continue()
        {}
        self.plan
    }

    /// Plans for everything of these classes that goes before a request.
    pub(crate) fn run_until(
        &mut self,
        classes: Vec<ClassCursor<'a>>,
        request: &Request<'a>,
        is_promoted: bool,
    ) {
        let mut queue = PendingQueue::new(classes, &self.ranking);
        // A class goes by its jobs in order, even if a later one has a higher rank.
        let own = JobClass::of(request.job);
        let is_earlier = |it: &ClassCursor<'a>| it.job.id < request.job.id && it.job.class() == own;
        while let has_earlier = queue.has_remaining(is_earlier)
            && let Some((rank, class)) = queue.pop(&self.ranking)
            && (has_earlier || rank > self.ranking.rank(request.job.into(), is_promoted))
            && self.visit(class, &mut queue).is_continue()
        {}
        self.plan_blocked_starts();
        self.keep_quotas_from(request);
    }

    /// Handles the class whose turn it is. Breaks if the plan is full.
    fn visit(
        &mut self,
        mut class: ClassCursor<'a>,
        queue: &mut PendingQueue<'a>,
    ) -> ControlFlow<()> {
        let job = class.job.id;
        let next = if !self.may_act(&class) {
            Next::Wait
        } else {
            match class.peek(self.state, self.in_backoff) {
                None => Next::Drop,
                Some(request) if self.plan.placements.len() + request.width() > PLAN_MAX => {
                    return ControlFlow::Break(());
                }
                // If all tasks of the job are in backoff, a later job has taken its place.
                Some(request) if request.job.id != job => Next::Continue,
                Some(request) => self.consider(&mut class, &request),
            }
        };
        match next {
            Next::Continue if class.peek(self.state, self.in_backoff).is_some() => {
                queue.put_back(class, &self.ranking);
            }
            Next::Wait if self.is_within_depth(class.job.owner) => self.blocked.push(class),
            Next::Continue | Next::Wait | Next::Drop => {}
        }
        ControlFlow::Continue(())
    }

    /// False if it is known without a look at its jobs that a class can only wait for resources.
    fn may_act(&self, class: &ClassCursor<'a>) -> bool {
        class.is_promoted
            || self.ranking.preemption_priority(class.job).is_some()
            || self.fails_over_quota()
            || self.cluster.may_start(class.job)
    }

    /// All classes. Of each user, the oldest that has waited too long and can start once enough
    /// attempts have ended is promoted.
    pub(crate) fn classes(&mut self) -> Vec<ClassCursor<'a>> {
        let policy = &self.state.policy().scheduler;
        let mut classes = Vec::with_capacity(self.classes.len());
        classes.extend(self.classes.first_jobs().map(ClassCursor::new));
        let is_overdue =
            |it: &JobSummary| policy.is_overdue(it.nice, self.now.since(it.eligible_at));
        let mut overdue: BTreeMap<&UserName, Vec<&mut ClassCursor<'a>>> = BTreeMap::new();
        for class in classes.iter_mut().filter(|it| is_overdue(&it.job.summary)) {
            overdue.entry(class.job.owner).or_default().push(class);
        }
        for (user, mut classes) in overdue {
            if let Some(recent) = self.recent_promotion(user) {
                classes.retain(|class| Some(class.job.id) == recent.promoted_job);
            }
            classes.sort_unstable_by_key(|class| class.job.id);
            if let Some(class) = classes
                .into_iter()
                .find(|it| self.can_start_later(it.job.id))
            {
                class.is_promoted = true;
            }
        }
        classes
    }

    /// The association in which a user was promoted, if that is too recent for another promotion.
    fn recent_promotion(&self, user: &'a UserName) -> Option<&'a Association> {
        let associations = self
            .state
            .associations_of(user)
            .map(|(_, association)| association);
        let last = associations.max_by_key(|association| association.promoted_at)?;
        let (at, max_wait) = (last.promoted_at?, self.state.policy().scheduler.max_wait);
        (at <= self.now && self.now.since(at) < max_wait).then_some(last)
    }

    /// Places the next request of a class, or plans for it.
    fn consider(&mut self, class: &mut ClassCursor<'a>, request: &Request<'a>) -> Next {
        if self.cluster.may_fit(&request.resources) {
            self.plan_blocked_starts();
            if let Some(slots) = self.select(request) {
                self.place(request, &slots);
                self.plan
                    .promoted
                    .extend(class.is_promoted.then_some(request.job.id));
                class.advance();
                return Next::Continue;
            }
        }
        let has_grown = request.has_grown();
        if !has_grown && self.must_fail(request) {
            let room = PLAN_MAX - self.plan.over_quota.len();
            self.plan
                .over_quota
                .extend(class.rest(self.state).take(room));
        } else if !self.preempt(class) {
            if !has_grown && !class.is_promoted {
                return Next::Wait;
            }
            self.plan_blocked_starts();
            self.plan_start(request, class.is_promoted);
            if class.is_promoted
                && self.state.has(since::LONGEST_WAIT)
                && self.state.policy().scheduler.max_wait.0 > 0
                && self.recent_promotion(class.job.owner).is_none()
            {
                self.plan.new_promotions.push(request.job.id);
            }
            class.skip();
        }
        // A task whose memory has grown says nothing about the rest of its class.
        if has_grown {
            Next::Continue
        } else {
            Next::Drop
        }
    }

    /// The groups on which a request can run if the quotas allow it now, otherwise none.
    pub(crate) fn matches(&mut self, request: &Request<'a>) -> Vec<Match> {
        self.keep_quotas_from(request);
        self.cluster.allowed_matches(request, &mut self.quotas)
    }

    /// Keeps room in the quotas and licenses for the planned starts of higher tiers than a request.
    /// A preemptible job could otherwise take their license, and be preempted again and again.
    fn keep_quotas_from(&mut self, request: &Request<'a>) {
        let tier = self.ranking.tier(request.job.into());
        let count = self.awaiting_quota.partition_point(|it| it.0 > tier);
        for (_, planned, matches) in self.awaiting_quota.drain(..count).collect::<Vec<_>>() {
            self.keep_quota(&planned, &matches);
        }
    }

    fn select(&mut self, request: &Request<'a>) -> Option<Vec<Slot>> {
        let strategy = request.job.spec.placement().strategy;
        let strategy = strategy.unwrap_or(self.state.policy().scheduler.strategy);
        let matches = self.matches(request);
        let request = if self.distrusts_estimates {
            request.without_estimate()
        } else {
            *request
        };
        self.cluster.select(&request, &matches, strategy)
    }

    /// Adds the tasks of a request to the plan.
    pub(crate) fn place(&mut self, request: &Request<'a>, slots: &[Slot]) {
        for (task, slot) in request.tasks().zip(slots) {
            self.cluster.allocate(request, slot);
            self.quotas.add(request.job, slot.resources);
            self.ranking.record_placement(request.job, &slot.resources);
            self.plan.placements.push(Placement {
                task,
                node: slot.node,
                deadline: slot.deadline,
            });
        }
    }

    /// True if a start may be planned for another job of this user. Once `backfill_depth` starts
    /// are planned, only users without one get one, until `backfill_depth` users have one.
    pub(crate) fn is_within_depth(&self, user: &UserName) -> bool {
        let depth = self.state.policy().scheduler.backfill_depth;
        let users = &self.planned_users;
        self.planned_starts < depth || users.len() < depth as usize && !users.contains(user)
    }

    /// Plans the starts of the blocked classes so far.
    fn plan_blocked_starts(&mut self) {
        for mut class in mem::take(&mut self.blocked) {
            if self.is_within_depth(class.job.owner)
                && let Some(request) = class.peek(self.state, self.in_backoff)
            {
                self.plan_start(&request, false);
            }
        }
    }

    /// Plans the start of a request, up to the depth of backfill. Requests that no node can run or
    /// that a quota blocks do not count. A promoted one also keeps room in its quotas and licenses,
    /// which smaller jobs could otherwise use for ever.
    fn plan_start(&mut self, request: &Request<'a>, is_promoted: bool) {
        if !self.is_within_depth(&request.job.owner) {
            return;
        }
        let matches = self.matches(request);
        if !matches.is_empty() {
            self.planned_starts += 1;
            self.planned_users.insert(&request.job.owner);
        }
        let start = match is_promoted {
            true => self.cluster.promoted_start(request, &matches),
            false => self.cluster.earliest_start(request, &matches),
        };
        let is_planned = start.is_some();
        self.distrusts_estimates |= is_promoted && is_planned;
        if let Some(start) = start {
            self.cluster.set_aside(request, &start);
        }
        if is_promoted {
            self.keep_quota(request, &self.idle_matches(request));
        } else if is_planned {
            let tier = self.ranking.tier(request.job.into());
            self.awaiting_quota.push((tier, *request, matches));
        }
    }

    fn keep_quota(&mut self, request: &Request<'a>, matches: &[Match]) {
        let resources = Match::largest(matches).max(&request.resources);
        self.quotas.keep_room(request.job, resources);
    }

    /// How many attempts a request would preempt now; `None` if that cannot make room for it.
    pub(crate) fn count_victims(&mut self, request: &Request<'a>) -> Option<usize> {
        let priority = self.ranking.preemption_priority(request.job.into())?;
        let matches = self.matches(request);
        let mut candidates = (self.cluster).preemption_candidates(request, &matches, priority);
        let victims = self.cluster.preempt(request, &matches, &mut candidates)?;
        Some(victims.len())
    }

    /// Preempts attempts for as many requests of the class as possible. Returns false if for none.
    fn preempt(&mut self, class: &mut ClassCursor<'a>) -> bool {
        let priority = self.ranking.preemption_priority(class.job);
        let Some(priority) = priority.filter(|_| self.cluster.has_reclaimable_nodes()) else {
            return false;
        };
        let Some(first) = class.peek(self.state, self.in_backoff) else {
            return false;
        };
        self.plan_blocked_starts();
        let matches = self.matches(&first);
        let mut candidates = (self.cluster).preemption_candidates(&first, &matches, priority);
        let mut count = 0;
        while let Some(request) = class.peek(self.state, self.in_backoff)
            && count < PLAN_MAX
            && request.resources == first.resources
            && (self
                .quotas
                .blocked_by(request.job, Match::largest(&matches)))
            .is_empty()
            && let Some(victims) = self.cluster.preempt(&request, &matches, &mut candidates)
        {
            let (by, room) = (Some(request.job.id), PLAN_MAX - self.plan.preemptions.len());
            let victims = to_signal(self.state, victims).into_iter().take(room);
            (self.plan.preemptions).extend(victims.map(|attempt| Preemption { attempt, by }));
            self.keep_quota(&request, &matches);
            class.advance();
            count += 1;
        }
        count > 0
    }

    /// True if the job exceeds a quota, and the policy is to fail such jobs. Automatic memory does
    /// not count, because the user has not chosen its size.
    fn must_fail(&self, request: &Request<'a>) -> bool {
        let is_quota = |reason: &BlockedReason| matches!(reason, BlockedReason::Quota { .. });
        let mut quotas = QuotaTracker::of(self.state, self.now);
        let requested = request.job.spec.least_resources();
        self.fails_over_quota()
            && (quotas.blocked_by(request.job, requested).first()).is_some_and(is_quota)
    }

    fn fails_over_quota(&self) -> bool {
        self.state.policy().jobs.on_quota_exceeded == QuotaExceededAction::Fail
    }

    fn can_start_later(&mut self, id: JobId) -> bool {
        let Some(job) = self.state.job(id) else {
            return false;
        };
        let Some(index) = request_indices(self.state, job, self.in_backoff).next() else {
            return false;
        };
        let request = Request::new(job, index);
        let blocked = self.quotas.blocked_by(job, request.resources);
        blocked.iter().all(BlockedReason::is_transient)
            && self
                .cluster
                .fits_when_idle(&request, &self.idle_matches(&request))
    }

    /// The groups on which a request could run if nothing else did.
    fn idle_matches(&self, request: &Request<'a>) -> Vec<Match> {
        let allows = &mut |whole| self.quotas.ever_allows_whole_node(request.job, whole);
        self.cluster.matches(request, allows)
    }
}

/// The attempts whose stop ends these victims. The program of a gang that has only one keeps its
/// other nodes during its grace period, so that it can save its work and requeue itself.
fn to_signal(state: &State, mut victims: Vec<AttemptId>) -> Vec<AttemptId> {
    for victim in &mut victims {
        if let Some(job) = state.job(victim.task.job)
            && job.spec.only_waits(victim.task.index)
            && let Some(first) = job.tasks.get(&0)
            && let Some(attempt) = first.attempt()
        {
            *victim = first.id.attempt(attempt.number);
        }
    }
    let mut seen = BTreeSet::new();
    victims.retain(|victim| seen.insert(*victim));
    victims
}
