//! Splits a seccomp filter into two that together decide as it does.
//!
//! The kernel needs over a millisecond to compile Docker's filter. So a shim installs it once, with
//! exceptions for its own calls, and each task adds a short filter that removes the exceptions.

use libc::SECCOMP_RET_ALLOW as ALLOW;

/// The calls that a shim needs between two tasks, and that an engine may deny.
const OWN_CALLS: [libc::c_long; 17] = [
    libc::SYS_clone3,
    libc::SYS_fsconfig,
    libc::SYS_fsmount,
    libc::SYS_fsopen,
    libc::SYS_keyctl,
    libc::SYS_mount_setattr,
    libc::SYS_move_mount,
    libc::SYS_open_tree,
    libc::SYS_openat2,
    libc::SYS_seccomp,
    libc::SYS_setgroups,
    libc::SYS_sethostname,
    libc::SYS_setns,
    libc::SYS_setresgid,
    libc::SYS_setresuid,
    libc::SYS_umount2,
    libc::SYS_unshare,
];
/// `AUDIT_ARCH_*` of this program.
const ARCHITECTURE: Option<u32> = if cfg!(target_arch = "x86_64") {
    Some(0xc000_003e)
} else if cfg!(target_arch = "aarch64") {
    Some(0xc000_00b7)
} else {
    None
};

/// Offsets in `struct seccomp_data`.
const CALL_OFFSET: u32 = 0;
const ARCHITECTURE_OFFSET: u32 = 4;

/// Operations of classic BPF with a constant operand.
const SET: u16 = 0x00;
const JUMP: u16 = 0x05;
const RETURN: u16 = 0x06;
const IF_EQUAL: u16 = 0x15;
const LOAD: u16 = 0x20;
const IF_GREATER: u16 = 0x25;
const IF_AT_LEAST: u16 = 0x35;
const IF_ANY_BIT: u16 = 0x45;

const INSTRUCTION_BYTES: usize = size_of::<libc::sock_filter>();

/// The filter for the shim, and that for its tasks. `None` if the decision about one of
/// [`OWN_CALLS`] depends on arguments.
pub(super) fn split(filter: &[u8]) -> Option<(Vec<u8>, Vec<u8>)> {
    let mut denied = Vec::new();
    for call in OWN_CALLS {
        let call = u32::try_from(call).ok()?;
        let action = decide(filter, ARCHITECTURE?, call)?;
        denied.extend((action != ALLOW).then_some((call, action)));
    }
    let allowed = Vec::from_iter(denied.iter().map(|(call, _)| (*call, ALLOW)));
    let shared = [rules(&allowed)?, instruction(SET, 0, 0), filter.into()].concat();
    let rest = [rules(&denied)?, instruction(RETURN, 0, ALLOW)].concat();
    (shared.len() <= libc::BPF_MAXINSNS as usize * INSTRUCTION_BYTES).then_some((shared, rest))
}

/// Instructions that decide about these calls, and continue for all others.
fn rules(actions: &[(u32, u32)]) -> Option<Vec<u8>> {
    let length = u8::try_from(2 * actions.len() + 1).ok()?;
    let mut program = vec![
        instruction(LOAD, 0, ARCHITECTURE_OFFSET),
        instruction(IF_EQUAL, length, ARCHITECTURE?),
        instruction(LOAD, 0, CALL_OFFSET),
    ];
    for (call, action) in actions {
        program.extend([
            instruction(IF_EQUAL, 1, *call),
            instruction(RETURN, 0, *action),
        ]);
    }
    Some(program.concat())
}

fn instruction(operation: u16, skip_if_false: u8, operand: u32) -> Vec<u8> {
    [
        &operation.to_ne_bytes()[..],
        &[0, skip_if_false],
        &operand.to_ne_bytes(),
    ]
    .concat()
}

/// Runs a filter without the arguments of the call; `None` if it needs them.
fn decide(filter: &[u8], architecture: u32, call: u32) -> Option<u32> {
    let mut program = filter.as_chunks::<INSTRUCTION_BYTES>().0.iter();
    let (mut value, mut skip) = (0, 0);
    loop {
        let [first, second, if_true, if_false, operand @ ..] = *program.nth(skip)?;
        let operand = u32::from_ne_bytes(operand);
        let branch = |condition| usize::from(if condition { if_true } else { if_false });
        (value, skip) = match (u16::from_ne_bytes([first, second]), operand) {
            (RETURN, _) => return Some(operand),
            (SET, _) => (operand, 0),
            (LOAD, CALL_OFFSET) => (call, 0),
            (LOAD, ARCHITECTURE_OFFSET) => (architecture, 0),
            (JUMP, _) => (value, operand as usize),
            (IF_EQUAL, _) => (value, branch(value == operand)),
            (IF_GREATER, _) => (value, branch(value > operand)),
            (IF_AT_LEAST, _) => (value, branch(value >= operand)),
            (IF_ANY_BIT, _) => (value, branch(value & operand != 0)),
            _ => return None,
        };
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;

    #[test]
    fn both_parts_together_decide_like_the_filter() {
        let deny = |errno| instruction(RETURN, 0, libc::SECCOMP_RET_ERRNO | errno);
        let filter = [
            instruction(LOAD, 0, CALL_OFFSET),
            instruction(IF_GREATER, 1, 430),
            deny(38),
            instruction(IF_ANY_BIT, 1, 2),
            deny(1),
            instruction(RETURN, 0, ALLOW),
        ]
        .concat();
        let (shared, rest) = split(&filter).unwrap();
        for architecture in [ARCHITECTURE.unwrap(), 3] {
            for call in 0..600 {
                let [whole, shared, rest] =
                    [&filter, &shared, &rest].map(|part| decide(part, architecture, call).unwrap());
                let is_own = architecture != 3 && OWN_CALLS.contains(&call.into());
                assert_eq!(
                    (shared, rest),
                    if is_own {
                        (ALLOW, whole)
                    } else {
                        (whole, ALLOW)
                    }
                );
            }
        }
        let of_argument = [instruction(LOAD, 0, 16), filter].concat();
        assert_eq!(split(&of_argument), None);
    }
}
