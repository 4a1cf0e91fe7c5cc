//! Attacks by malicious users, anonymous clients and nodes while ordinary users work. Every
//! operation of the ordinary users must succeed, and none of their data may be read or changed.
//! With `IDLE_HOST=1`, their latency is limited too.
//!
//! By default, some attacks run at the same time. `EACH=1` runs every attack, first alone and then
//! all together, and `ONLY=name` those whose name contains `name`. `ATTACK_SECONDS` is the length
//! of each measurement.

mod attacks;
mod join;
mod latency;
mod private_data;
mod testbed;
mod users;

use std::time::Duration;

use anyhow::ensure;
use tests::robustness::env_or;

use self::attacks::{ATTACKS, Attack};
use self::testbed::Testbed;

const ATTACK_SECONDS: u64 = 4;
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

    let (only, each) = (std::env::var("ONLY").ok(), env_or("EACH", 0)? > 0);
    let run_alone = only.is_some() || each;
    let selected = |attack: &&Attack| match &only {
        Some(name) => attack.name.contains(name.as_str()),
        None => each || SHORT_RUN.contains(&attack.name),
    };
    let selected: Vec<&Attack> = ATTACKS.iter().filter(selected).collect();
    ensure!(!selected.is_empty(), "no attack is named {only:?}");
    let mut testbed = Testbed::open(length)?;
    let mut effects = Vec::new();
    if run_alone {
        for attack in &selected {
            effects.extend(testbed.run_attacks(attack.name, &[attack], length)?);
        }
    }
    if only.is_none() {
        effects.extend(testbed.run_attacks("all together", &selected, length)?);
    }
    testbed.close()?;
    ensure!(
        effects.is_empty(),
        "attacks had an effect (EACH=1 runs them one by one):\n{}",
        effects.join("\n")
    );
    Ok(())
}
