# shellcheck shell=sh
# `sh` reads this before the script of a Slurm job. It defines `module` if that is installed.

# Slurm would not set these, so programs must not see them.
[ -z "${GO_SLURM_NTASKS-}" ] || : "${SLURM_NTASKS=$GO_SLURM_NTASKS}"
[ -z "${GO_SLURM_CPUS_PER_TASK-}" ] || : "${SLURM_CPUS_PER_TASK=$GO_SLURM_CPUS_PER_TASK}"

if ! command -v module >/dev/null; then
    # Those of the login node come first: another system cannot change what they have loaded.
    for _go_modules in "${MODULESHOME-}/init/sh" "${MODULES_CMD-}" /etc/profile.d/lmod.sh \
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
        _go_foreign=${_LMFILES_%%:*}
        [ -z "$_ModuleTable001_" ] && [ "${_go_modules%/*}" = /etc/profile.d ] || _go_foreign=
        # shellcheck source=/dev/null
        case $_go_modules in
        "${MODULES_CMD-}") eval "$(tclsh "$_go_modules" sh autoinit)" ;;
        *) . "$_go_modules" ;;
        esac
        if [ -n "$LMOD_CMD" ] && [ -r "$_go_foreign" ]; then
            module() {
                for _go_word; do case $_go_word in -*) ;; *) break ;; esac; done
                # Lmod accepts the beginning of a command.
                case ${_go_word-} in pu* | unl* | r | re | rem* | res* | rm | del* | era* | g*)
                    echo "module: the job's Lmod cannot unload what Environment Modules has" \
                        "loaded: run module purge before sbatch" >&2
                    exit 127 ;;
                esac
                eval "$("$LMOD_CMD" sh "$@")"
            }
        fi
        SLURM_NODELIST=$_go_nodes
        case $_go_options in *e*) set -e ;; esac
        case $_go_options in *u*) set -u ;; esac
    }
    # Fails, and ends the job unless the command loads nothing or the script tests its result.
    _go_lack_modules() {
        echo "module: not found: give the job a volume with Lmod or Environment Modules, or an" \
            "image with the software" >&2
        for _go_word in "$@" list; do
            case $_go_word in -*) ;; *) break ;; esac
        done
        case $_go_word in purge | list | avail | unload | rm) return 127 ;; esac
        _go_options=$-
        set +e
        # `set -e` has no effect within a command whose result is tested.
        (set -e; false; true)
        case $? in 0) ;; *) exit 127 ;; esac
        case $_go_options in *e*) set -e ;; esac
        return 127
    }
    # A script may test for `module`. The line of `sbatch --wrap` must not go on without it.
    if [ -n "$_go_modules" ]; then
        module() { _go_read_modules; module "$@"; }
        command -v ml >/dev/null || ml() { _go_read_modules; ml "$@"; }
    elif [ -n "${SLURM_WRAPPED-}" ]; then
        module() { _go_lack_modules "$@"; }
        command -v ml >/dev/null || ml() { _go_lack_modules "$@"; }
    fi
fi
