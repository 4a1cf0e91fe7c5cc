# shellcheck shell=bash
# Fails with 137 if the kernel has killed a process of this job for memory. Nextflow reads only the
# exit code that its wrapper writes, and a pipe hides that of a killed program.
godocker_check_memory() {
    # The cgroup of a local task has the kills of a whole login session.
    [ -n "${GO_JOB_ID-}" ] || return 0
    [ "${GO_ALLOW_OOM_KILLS-}" != 1 ] || return 0
    local root=/sys/fs/cgroup file=memory.events own='' controllers path key count
    while IFS=: read -r _ controllers path; do
        case ,$controllers, in
            ,,) own=$path ;;
            *,memory,*) root=/sys/fs/cgroup/memory file=memory.oom_control own=$path; break ;;
        esac
    done </proc/self/cgroup
    # A container may see its own cgroup as the root.
    [ -r "$root$own/$file" ] || own=''
    [ -r "$root$own/$file" ] || return 0
    while read -r key count; do
        if [ "$key" = oom_kill ] && [ "$count" != 0 ]; then
            if [ "${nxf_main_ret-}" != 137 ]; then
                echo 'a process of this task was killed for lack of memory'
            fi
            # shellcheck disable=SC2034 # The wrapper prefers this to the last exit code.
            nxf_main_ret=137
            return 137
        fi
    done <"$root$own/$file"
}
