//! The warm containers of a node, and which attempt uses which. No I/O: time is an argument.

use std::collections::HashMap;
use std::hash::Hash;
use std::time::{Duration, Instant};

/// A container is removed after it was unused for this long.
pub(super) const IDLE_MAX: Duration = Duration::from_secs(5);
/// A container gets no more tasks at this age.
const AGE_MAX: Duration = Duration::from_secs(30 * 60);
/// A container gets no more tasks after this many.
const TASKS_MAX: u32 = 10_000;
/// Unused containers of a node. Each occupies a few MiB in the engine, for which no job pays.
const IDLE_CONTAINERS_MAX: usize = 128;
/// Containers of one key that are started at once while it has none.
const FIRST_STARTS_MAX: usize = 2;
/// Containers of one key that are started ahead, if as many of its tasks are running.
const SPARES_MAX: usize = 4;

/// Containers `C` by the key `K`, which contains everything that their tasks must have in common.
#[derive(Debug)]
pub(super) struct Pool<K, C> {
    groups: HashMap<K, Group<C>>,
}

#[derive(Debug)]
struct Group<C> {
    /// With the time of their last use, the latest at the end.
    idle: Vec<(Pooled<C>, Instant)>,
    busy: usize,
    starting: usize,
    /// The last task has used up a new container, so the running ones probably do too.
    needs_spares: bool,
    /// A spare container is being started.
    awaits_spare: bool,
    /// When the last task has ended.
    released_at: Option<Instant>,
}

/// A container and how much it was used.
#[derive(Debug)]
pub(super) struct Pooled<C> {
    pub(super) container: C,
    created_at: Instant,
    tasks: u32,
}

/// What an attempt that needs a container must do.
#[derive(Debug)]
pub(super) enum Acquired<C> {
    /// Use this one, then call [`Pool::release`].
    Idle(Pooled<C>),
    /// Start one, then call [`Pool::on_started`].
    Start,
    /// Try again after the next change.
    Wait,
}

impl<K: Clone + Eq + Hash, C> Pool<K, C> {
    pub(super) fn new() -> Pool<K, C> {
        Pool {
            groups: HashMap::new(),
        }
    }

    /// The number of containers at most doubles with each round of starts. Short tasks reuse the
    /// first ones before many are started, and long tasks soon have one each.
    pub(super) fn acquire(&mut self, key: &K) -> Acquired<C> {
        let group = self.groups.entry(key.clone()).or_insert_with(|| Group {
            idle: Vec::new(),
            busy: 0,
            starting: 0,
            needs_spares: false,
            awaits_spare: false,
            released_at: None,
        });
        if let Some((pooled, _)) = group.idle.pop() {
            group.busy += 1;
            return Acquired::Idle(pooled);
        }
        // A spare container that is being started is ready sooner than a new one.
        if group.starting >= group.busy.max(FIRST_STARTS_MAX)
            || group.awaits_spare && group.busy == 0
        {
            return Acquired::Wait;
        }
        group.starting += 1;
        Acquired::Start
    }

    /// Takes a certain idle container. Use it, then call [`Pool::release`].
    pub(super) fn acquire_if(
        &mut self,
        key: &K,
        is_wanted: impl Fn(&C) -> bool,
    ) -> Option<Pooled<C>> {
        let group = self.groups.get_mut(key)?;
        let index = group
            .idle
            .iter()
            .position(|(pooled, _)| is_wanted(&pooled.container))?;
        group.busy += 1;
        Some(group.idle.remove(index).0)
    }

    /// True if none is idle, and at least `count` are in use or being started.
    pub(super) fn are_all_taken(&self, key: &K, count: u64) -> bool {
        self.groups.get(key).is_some_and(|group| {
            group.idle.is_empty() && (group.busy + group.starting) as u64 >= count
        })
    }

    /// Ends a start, also a failed one. The container is in use by the attempt that started it.
    pub(super) fn on_started(&mut self, key: &K, succeeded: bool) {
        if let Some(group) = self.groups.get_mut(key) {
            group.starting -= 1;
            group.busy += usize::from(succeeded);
        }
    }

    /// Returns a key for which a container should be started ahead. Start it, then call
    /// [`Pool::on_spare_started`].
    pub(super) fn start_spare(&mut self) -> Option<K> {
        if self.idle() >= IDLE_CONTAINERS_MAX {
            return None;
        }
        let (key, group) = (self.groups.iter_mut())
            .filter(|(_, group)| group.needs_spares)
            .filter(|(_, group)| group.idle.len() < group.busy.min(SPARES_MAX))
            .min_by_key(|(_, group)| group.idle.len())?;
        group.starting += 1;
        group.awaits_spare = true;
        Some(key.clone())
    }

    /// Ends the start of a spare container. A failed one is not repeated before a task has ended.
    pub(super) fn on_spare_started(&mut self, key: &K, container: Option<C>, now: Instant) {
        if let Some(group) = self.groups.get_mut(key) {
            group.awaits_spare = false;
            group.starting -= 1;
            group.needs_spares &= container.is_some();
            let spare = container.map(|it| (Pooled::new(it, now), now));
            group.idle.extend(spare);
        }
    }

    /// Takes a container back. Returns it if it must be removed.
    pub(super) fn release(
        &mut self,
        key: &K,
        mut pooled: Pooled<C>,
        is_clean: bool,
        now: Instant,
    ) -> Option<C> {
        pooled.tasks += 1;
        let is_reusable = is_clean
            && pooled.tasks < TASKS_MAX
            && now.duration_since(pooled.created_at) < AGE_MAX
            && self.idle() < IDLE_CONTAINERS_MAX;
        let Some(group) = self.groups.get_mut(key) else {
            return Some(pooled.container);
        };
        group.busy -= 1;
        group.released_at = Some(now);
        group.needs_spares = !is_reusable && pooled.tasks == 1;
        if !is_reusable {
            return Some(pooled.container);
        }
        group.idle.push((pooled, now));
        None
    }

    /// Returns the containers that were unused for too long, and forgets keys without containers.
    pub(super) fn expire(&mut self, now: Instant) -> Vec<C> {
        let mut expired = Vec::new();
        self.groups.retain(|_, group| {
            if group.needs_spares && group.busy > 0 {
                // They wait for the running tasks to end.
                let spares = group.idle.iter_mut().rev().take(SPARES_MAX);
                spares.for_each(|(_, since)| *since = now);
            }
            let is_expired = |(_, since): &mut (_, Instant)| now.duration_since(*since) >= IDLE_MAX;
            expired.extend(
                group
                    .idle
                    .extract_if(.., is_expired)
                    .map(|it| it.0.container),
            );
            // Between two tasks that each use up their container, a key has none.
            let is_recent = |end| now.duration_since(end) < IDLE_MAX;
            let is_between_tasks = group.needs_spares && group.released_at.is_some_and(is_recent);
            is_between_tasks || group.idle.len() + group.busy + group.starting > 0
        });
        expired
    }

    pub(super) fn is_empty(&self) -> bool {
        self.groups.is_empty()
    }

    fn idle(&self) -> usize {
        self.groups.values().map(|group| group.idle.len()).sum()
    }
}

impl<C> Pooled<C> {
    pub(super) fn new(container: C, now: Instant) -> Pooled<C> {
        Pooled {
            container,
            created_at: now,
            tasks: 0,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn start(pool: &mut Pool<char, u8>, key: char, id: u8, now: Instant) -> Pooled<u8> {
        assert!(matches!(pool.acquire(&key), Acquired::Start));
        pool.on_started(&key, true);
        Pooled::new(id, now)
    }

    #[test]
    fn starts_double_and_do_not_delay_other_keys() {
        let (mut pool, now) = (Pool::new(), Instant::now());
        let _busy = [start(&mut pool, 'a', 1, now), start(&mut pool, 'a', 2, now)];
        assert!(matches!(pool.acquire(&'a'), Acquired::Start));
        assert!(matches!(pool.acquire(&'a'), Acquired::Start));
        assert!(matches!(pool.acquire(&'a'), Acquired::Wait));
        assert!(matches!(pool.acquire(&'b'), Acquired::Start));
        pool.on_started(&'a', false);
        assert!(matches!(pool.acquire(&'a'), Acquired::Start));
    }

    #[test]
    fn container_is_reused_only_for_its_key_until_it_expires() {
        let (mut pool, now) = (Pool::new(), Instant::now());
        let pooled = start(&mut pool, 'a', 1, now);
        assert_eq!(pool.release(&'a', pooled, true, now), None);
        assert!(matches!(pool.acquire(&'b'), Acquired::Start));
        pool.on_started(&'b', false);
        assert!(pool.expire(now + IDLE_MAX / 2).is_empty());
        assert_eq!(pool.expire(now + IDLE_MAX), [1]);
        assert!(pool.is_empty());
    }

    #[test]
    fn spares_are_kept_while_tasks_run_that_use_up_their_containers() {
        let (mut pool, now) = (Pool::new(), Instant::now());
        let [first, second] = [1, 2].map(|id| start(&mut pool, 'a', id, now));
        assert_eq!(pool.start_spare(), None);
        pool.release(&'a', first, false, now);
        assert_eq!(pool.start_spare(), Some('a'));
        pool.on_spare_started(&'a', Some(3), now);
        assert_eq!(pool.start_spare(), None, "one for each running task");
        assert!(pool.expire(now + IDLE_MAX).is_empty());
        pool.release(&'a', second, false, now);
        assert_eq!(pool.expire(now + IDLE_MAX * 2), [3]);
    }

    #[test]
    fn need_for_spares_outlasts_the_pause_between_two_tasks() {
        let mut pool = Pool::new();
        let now = Instant::now();
        let first = start(&mut pool, 'a', 1, now);
        pool.release(&'a', first, false, now);
        pool.expire(now + IDLE_MAX / 2);
        let second = start(&mut pool, 'a', 2, now);
        assert_eq!(pool.start_spare(), Some('a'));

        pool.on_spare_started(&'a', None, now);
        pool.release(&'a', second, false, now);
        pool.expire(now + IDLE_MAX);
        assert!(pool.is_empty());
    }

    #[test]
    fn leftovers_age_and_count_end_a_container() {
        let (mut pool, now) = (Pool::new(), Instant::now());
        let pooled = start(&mut pool, 'a', 1, now);
        assert_eq!(pool.release(&'a', pooled, false, now), Some(1));
        let pooled = start(&mut pool, 'a', 2, now);
        assert_eq!(pool.release(&'a', pooled, true, now + AGE_MAX), Some(2));
        let (mut pooled, mut tasks) = (start(&mut pool, 'a', 3, now), 1);
        while pool.release(&'a', pooled, true, now).is_none() {
            let Acquired::Idle(next) = pool.acquire(&'a') else {
                panic!("the container is idle");
            };
            (pooled, tasks) = (next, tasks + 1);
        }
        assert_eq!(tasks, TASKS_MAX);
    }
}
