//! Which programs run, with which privileges, and for how long.

use std::fs;

use model::scheduling::policy::PolicyKind;
use plugin::{Planner, Programs};

use crate::fixture::{ANSWERING, Fixture, wait_until};

#[test]
fn programs_outside_the_directory_are_not_started() {
    let outside = Fixture::new(ANSWERING);
    let mut fixture = Fixture::with_job(ANSWERING);
    let (dir, program) = (fixture.dir.path().to_owned(), outside.file("policy"));
    let (dir, program) = (dir.display(), program.display());
    let paths = [
        format!("{program}"),
        format!("{dir}/../../../../../..{program}"),
        format!("{dir}-other/policy"),
    ];
    for path in paths {
        fixture.use_program(&path);
        assert_eq!(fixture.planned_jobs(), [1]);
        fixture.assert_failure("the program must be in");
    }
    fixture.use_program(&program.to_string());
    fixture.planner = Planner::new(Programs::In("".into()));
    fixture.plan();
    fixture.assert_failure("the program must be in");
    assert!(outside.requests().is_empty());
    fixture.planner = Planner::new(Programs::Any);
    fixture.plan();
    assert_eq!(outside.requests().len(), 1);
}

#[test]
fn program_is_not_root_and_inherits_no_environment() {
    let script = r"(id -u; id -G; tr '\0' '\n' </proc/$$/environ) >facts";
    let mut fixture = Fixture::with_job(&format!("{script}\n{ANSWERING}"));
    fixture.plan();
    let facts = fs::read_to_string(fixture.file("facts")).unwrap();
    let facts: Vec<_> = facts.lines().collect();
    assert_eq!(facts[2..], ["PATH=/usr/local/bin:/usr/bin:/bin"]);
    if nix::unistd::geteuid().is_root() {
        assert_eq!(facts[..2], ["65534", "65534"]);
    }
}

#[test]
fn children_end_with_the_program() {
    let ends: [fn(&mut Fixture); 3] = [
        |fixture| fixture.planner = Planner::new(Programs::Any),
        |fixture| {
            fixture.set_policy(|policy| policy.kind = PolicyKind::Fifo);
            fixture.plan();
        },
        |fixture| {
            fixture.answer("nonsense");
            fixture.plan();
        },
    ];
    for end in ends {
        let mut fixture = Fixture::with_job(&format!("sleep 100 & echo $! >child\n{ANSWERING}"));
        fixture.plan();
        let pid = fs::read_to_string(fixture.file("child")).unwrap();
        // A zombie has no command line.
        let path = format!("/proc/{}/cmdline", pid.trim());
        let is_running = || fs::read(&path).is_ok_and(|line| !line.is_empty());
        wait_until(is_running);
        end(&mut fixture);
        wait_until(|| !is_running());
    }
}
