//! Invalid arguments on job placement, permissions, projects, queues, quotas and the job policy.

use super::InvalidInput;

pub(super) const ARGUMENTS: [InvalidInput; 37] = [
    (
        &["admin", "project", "set", "lab", "--mem", "64"],
        "--mem",
        &["64 bytes: use 64M"],
    ),
    (
        &["admin", "quota", "set", "ada", "--disk", "64"],
        "--disk",
        &["64 bytes: use 64M"],
    ),
    (
        &["admin", "policy", "set", "--user-mem", "64"],
        "--user-mem",
        &["64 bytes: use 64M"],
    ),
    (
        &["admin", "queue", "set", "q", "--max-mem", "4"],
        "--max-mem",
        &["4 bytes: use 4M"],
    ),
    (
        &["submit", "--disk-limit", "10", "--", "true"],
        "--disk-limit",
        &["10 bytes: use 10M"],
    ),
    (
        &["submit", "--network", "lan", "--", "true"],
        "--network",
        &["none, bridge"],
    ),
    (
        &["submit", "--entrypoint", "sh 'a", "--", "true"],
        "--entrypoint",
        &["unclosed quote"],
    ),
    (
        &["submit", "--entrypoint", " ", "--", "true"],
        "--entrypoint",
        &["'/bin/sh -c'"],
    ),
    (
        &["submit", "--output-limit", "much", "--", "true"],
        "--output-limit",
        &["`much`", "512M"],
    ),
    (
        &["submit", "--project", "", "--", "true"],
        "--project",
        &["--project"],
    ),
    (
        &["submit", "-v", "data/../etc", "--", "true"],
        "--volume",
        &["`../etc`", "data/SUB/PATH"],
    ),
    (
        &["submit", "-v", "data/", "--", "true"],
        "--volume",
        &["data/SUB/PATH"],
    ),
    (&["can-i", "fly"], "VERB|METHOD", &["`fly`", "manage-users"]),
    (
        &["can-i", "PATCH", "/jobs"],
        "VERB|METHOD",
        &["`PATCH`", "GET, POST, PUT, DELETE"],
    ),
    (
        &["can-i", "GET", "jobs"],
        "VERB|METHOD",
        &["`jobs`", "/jobs"],
    ),
    (
        &["token", "create", "--scope", "write"],
        "--scope",
        &["'write'", "read, jobs, account, admin"],
    ),
    (
        &["token", "rotate", "t1", "--ttl", "0"],
        "--ttl",
        &["greater than 0"],
    ),
    (
        &["quota", "--user", "a", "--project", "b"],
        "--user",
        &["cannot be used with"],
    ),
    (
        &["admin", "project", "set", "lab", "--cpu", "many"],
        "--cpu",
        &["`many`", "none resets it"],
    ),
    (
        &["admin", "project", "set", "lab", "--priority", "101"],
        "--priority",
        &["101", "0..=100"],
    ),
    (
        &["admin", "project", "set", "lab", "--jobs-shared=maybe"],
        "--jobs-shared",
        &["`maybe`", "use yes or no"],
    ),
    (
        &["admin", "project", "set", "lab", "--open", "--close"],
        "--open",
        &["cannot be used with"],
    ),
    (
        &["admin", "queue", "set", "q", "--users", "a,,b"],
        "--users",
        &["`a,,b`", "ada,bob"],
    ),
    (
        &["admin", "queue", "set", "q", "--everyone", "--users", "a"],
        "--everyone",
        &["cannot be used with"],
    ),
    (
        &["admin", "queue", "set", "q", "--max-time", "0"],
        "--max-time",
        &["greater than 0", "none resets it"],
    ),
    (
        &[
            "admin",
            "queue",
            "set",
            "q",
            "--max-running-per-user",
            "few",
        ],
        "--max-running-per-user",
        &["`few`", "use 0, 10"],
    ),
    (
        &["admin", "quota", "set", "ada"],
        "--cpu",
        &["no limit given", "--core-hours none"],
    ),
    (
        &["admin", "quota", "set", "ada", "--core-hours", "1h"],
        "--core-hours",
        &["`1h`", "100 or 0.5"],
    ),
    (
        &["admin", "policy", "set"],
        "--user-cpu",
        &["no option given", "--user-running-jobs 10"],
    ),
    (
        &["admin", "policy", "set", "--usage-window-days", "0"],
        "--usage-window-days",
        &["1..=366"],
    ),
    (
        &["admin", "policy", "set", "--on-quota-exceeded", "cry"],
        "--on-quota-exceeded",
        &["wait, fail"],
    ),
    (
        &["admin", "policy", "set", "--root-volumes", "rw"],
        "--root-volumes",
        &["read-only, denied"],
    ),
    (
        &["admin", "policy", "images", "--clear", "--file", "x"],
        "--clear",
        &["cannot be used with"],
    ),
    (
        &["admin", "user", "set", "ada", "--groups", "wheel"],
        "--groups",
        &["`wheel`", "100,200"],
    ),
    (
        &["admin", "user", "set", "ada", "--home", "ada"],
        "--home",
        &["`ada`", "starts with /"],
    ),
    (
        &["admin", "user", "set", "ada", "--mail", "ada"],
        "--mail",
        &["`ada`", "ada@example.org"],
    ),
    (
        &["admin", "audit", "--limit", "0"],
        "--limit",
        &["1..=1000"],
    ),
];
