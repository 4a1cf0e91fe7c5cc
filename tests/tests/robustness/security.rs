//! Attacks by malicious users, anonymous clients and nodes while ordinary users work. Every
//! operation of the ordinary users must succeed, and none of their data may be read or changed.
//! With `IDLE_HOST=1`, their latency is limited too.
//!
//! By default, some attacks run at the same time. With `EACH=1`, a user, an anonymous client and a
//! node attack at the same time, each with one attack after the other; then all run at once.
//! `ONLY=name` runs those whose name contains `name` alone. `ATTACK_SECONDS` is the length of each
//! measurement.

mod attacks;
mod join;
mod latency;
mod private_data;
mod testbed;
mod users;

use std::time::Duration;

use anyhow::ensure;
use tests::robustness::env_or;

use self::attacks::{ATTACKS, Attack, AttackerKind};
use self::testbed::Testbed;

const ATTACK_SECONDS: u64 = 2;
/// The attacks of a short run. They hold resources but need little CPU time, so that the results do
/// not depend on how busy the host is.
const SHORT_RUN: [&str; 11] = [
    "unfinished_bodies",
    "withheld_last_bytes",
    "log_followers",
    "slow_uploads",
    "unauthorized_requests",
    "unfinished_logins",
    "idle_joins",
    "unauthenticated_requests",
    "forged_disk_usage",
    "forged_status_updates",
    "secrets_of_others",
];
/// The attacker's account.
const HOSTILE_USER: &str = "mallory";
/// A project that is open to all users, with a quota of one CPU.
const SMALL_PROJECT: &str = "small";

#[test]
fn attacks_neither_block_users_nor_leak_data() -> anyhow::Result<()> {
    let length = Duration::from_secs(env_or("ATTACK_SECONDS", ATTACK_SECONDS)?);
    let mut testbed = Testbed::open(length)?;
    let mut effects = Vec::new();
    if let Ok(name) = std::env::var("ONLY") {
        let selected = select(|attack| attack.name.contains(&name));
        ensure!(!selected.is_empty(), "no attack is named {name}");
        for attack in selected {
            effects.extend(testbed.run_attacks(&[attack], length)?);
        }
        effects.extend(testbed.check_latencies());
    } else if env_or("EACH", 0)? > 0 {
        for round in rounds() {
            effects.extend(testbed.run_attacks(&round, length)?);
        }
        effects.extend(testbed.check_latencies());
        // These saturate the host that the heads share with them, so latency is only printed.
        effects.extend(testbed.run_attacks(&select(|_| true), length)?);
    } else {
        let selected = select(|attack| SHORT_RUN.contains(&attack.name));
        effects.extend(testbed.run_attacks(&selected, length)?);
        effects.extend(testbed.check_latencies());
    }
    testbed.close()?;
    ensure!(
        effects.is_empty(),
        "attacks had an effect (ONLY=name runs one alone):\n{}",
        effects.join("\n")
    );
    Ok(())
}

fn select(is_selected: impl Fn(&&Attack) -> bool) -> Vec<&'static Attack> {
    ATTACKS.iter().filter(is_selected).collect()
}

/// Returns one attack of each kind of attacker at a time, until every attack has occurred.
fn rounds() -> impl Iterator<Item = [&'static Attack; 3]> {
    let kinds = [
        AttackerKind::User,
        AttackerKind::Anonymous,
        AttackerKind::Node,
    ];
    let by_kind = kinds.map(|kind| select(|attack| attack.kind == kind));
    let count = by_kind.iter().map(Vec::len).max().unwrap_or(0);
    (0..count).map(move |round| {
        by_kind
            .each_ref()
            .map(|attacks| attacks[round % attacks.len()])
    })
}
