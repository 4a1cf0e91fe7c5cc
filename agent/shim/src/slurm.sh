# shellcheck shell=sh
# `sh` reads this before the script of a Slurm job. It defines `module` if that is installed.

if ! command -v module >/dev/null; then
    for _go_modules in "${MODULESHOME-}/init/sh" /etc/profile.d/lmod.sh \
        /etc/profile.d/z00_lmod.sh /etc/profile.d/modules.sh ''; do
        [ ! -r "$_go_modules" ] || break
    done
    # Replaces both functions by the installed ones.
    _go_read_modules() {
        unset -f module ml
        _go_options=$- _go_nodes=${SLURM_NODELIST-}
        set +eu
        # Lmod's profile does nothing in a job of Slurm.
        SLURM_NODELIST=
        # shellcheck source=/dev/null
        [ -z "$_go_modules" ] || . "$_go_modules"
        SLURM_NODELIST=$_go_nodes
        case $_go_options in *e*) set -e ;; esac
        case $_go_options in *u*) set -u ;; esac
        command -v module >/dev/null && return
        echo "module: not found, so the job stops: give it a volume with Lmod or Environment" \
            "Modules, or an image with the software" >&2
        exit 127
    }
    # A script may test for `module`. The line of `sbatch --wrap` must not go on without it.
    if [ -n "$_go_modules${SLURM_WRAPPED-}" ]; then
        module() { _go_read_modules; module "$@"; }
        command -v ml >/dev/null || ml() { _go_read_modules; ml "$@"; }
    fi
fi
