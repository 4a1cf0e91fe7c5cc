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
        });
        if let Some((pooled, _)) = group.idle.pop() {
            group.busy += 1;
            return Acquired::Idle(pooled);
        }
        if group.starting >= group.busy.max(1) {
            return Acquired::Wait;
        }
        group.starting += 1;
        Acquired::Start
    }

    /// Ends a start, also a failed one. The container is in use by the attempt that started it.
    pub(super) fn on_started(&mut self, key: &K, succeeded: bool) {
        if let Some(group) = self.groups.get_mut(key) {
            group.starting -= 1;
            group.busy += usize::from(succeeded);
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
        let idle: usize = self.groups.values().map(|group| group.idle.len()).sum();
        let is_reusable = is_clean
            && pooled.tasks < TASKS_MAX
            && now.duration_since(pooled.created_at) < AGE_MAX
            && idle < IDLE_CONTAINERS_MAX;
        let Some(group) = self.groups.get_mut(key) else {
            return Some(pooled.container);
        };
        group.busy -= 1;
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
            let is_expired = |(_, since): &mut (_, Instant)| now.duration_since(*since) >= IDLE_MAX;
            expired.extend(
                group
                    .idle
                    .extract_if(.., is_expired)
                    .map(|it| it.0.container),
            );
            group.idle.len() + group.busy + group.starting > 0
        });
        expired
    }

    pub(super) fn is_empty(&self) -> bool {
        self.groups.is_empty()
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
