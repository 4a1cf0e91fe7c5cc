//! Tests of reading the command lines of launchers.

use super::*;

fn options(line: &str) -> Options<'_> {
    Options::before_program(&Vec::from_iter(line.split(' ')))
}

#[test]
fn launcher_is_recognized_only_as_the_program() {
    for (line, expected) in [
        ("/opt/bin/mpirun.openmpi a", Some((Launcher::Mpirun, 0))),
        ("/bin/sh /intel/mpirun a", Some((Launcher::Mpirun, 1))),
        ("python3.12 /env/torchrun", Some((Launcher::Torchrun, 1))),
        (
            "python -W ignore -m torch.distributed.run",
            Some((Launcher::Torchrun, 4)),
        ),
        ("bash torchrun.sh", None),
        ("bash -c torchrun", None),
        ("python report.py torchrun", None),
        ("which mpirun", None),
    ] {
        assert_eq!(
            launcher::find(line.split(' ').map(str::as_bytes)),
            expected,
            "{line}"
        );
    }
}

#[test]
fn only_its_own_options_keep_torchrun_alone() {
    for (line, expected) in [
        ("--standalone t.py", true),
        ("--nproc_per_node 4 --nnode=1 t.py", true),
        ("--nnodes 2 --nnodes 1:1 t.py", true),
        ("--nnodes 1:2 t.py", false),
        ("t.py --standalone", false),
        ("-m train --nnodes 1", false),
        ("--no_python train --standalone", false),
        ("--start-method fork t.py", false),
    ] {
        assert_eq!(
            options(line).is_torchrun_alone(Some("2")),
            expected,
            "{line}"
        );
    }
}

#[test]
fn mpirun_options_tell_one_process_per_node() {
    for (line, expected) in [
        ("--mca btl tcp -N 1 ./a", true),
        ("-np 2 --map-by node ./a", true),
        ("-np 2 --map-by slot:PE=4 ./a", true),
        ("-np 8 --map-by node ./a", false),
        ("-np 2 ./a -N 1", false),
    ] {
        assert_eq!(options(line).is_one_process_per_node(2), expected, "{line}");
    }
}
