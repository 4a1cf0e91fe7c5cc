# Prints the restrictions of a job, without what differs between any two attempts.
wanted='Umask|Uid|Gid|Groups|Cap...|NoNewPrivs|Seccomp.*|Sig(Blk|Ign)|Specul.*|.*_allowed_list'
grep -E "^($wanted):" /proc/self/status
echo "label: $(cat /proc/self/attr/current 2>&1)"
echo "oom: $(cat /proc/self/oom_score_adj), nice: $(cut -d' ' -f19 /proc/self/stat)"
echo "descriptors:" $(ls /proc/self/fd) "input: $(readlink /proc/self/fd/0)"
echo "parent: $PPID, host name resolves: $(grep -cw "$(hostname)" /etc/hosts)"
cat /proc/self/limits /proc/self/uid_map
/tool calls
find /dev -exec stat -c 'device: %n %F %a %u %t:%T' {} + | sort
# The last mount at a path hides the earlier ones.
awk '{ for (i = 7; $i != "-"; i++); last[$5] = $6 " " $(i + 1) }
    END { for (path in last) if (path != "/tmp") print "mount:", path, last[path] }' \
    /proc/self/mountinfo | sort
stat -c '%n %a %u' /tmp
df -k /dev/shm | awk 'END { print "shm:", $2 }'
for path in acpi asound bus fs irq kcore keys latency_stats sched_debug scsi sys sysrq-trigger \
    timer_list timer_stats ../sys/firmware; do
    stat -f -c "masked: $path %T" /proc/$path 2>&1
done
for name in $(env | cut -d= -f1 | sort); do
    case $name in
        GO_JOB_ID | GODOCKER_JID) echo "variable: $name" ;;
        HOSTNAME) echo "variable: $name is right: $([ "$HOSTNAME" = "$(hostname)" ]; echo $?)" ;;
        *) eval "echo \"variable: $name=\$$name\"" ;;
    esac
done
echo "network:" $(ls /sys/class/net) $(cat /proc/sys/net/ipv4/ip_unprivileged_port_start)
sed 's/^/cgroup: /' /proc/self/cgroup
for file in memory.limit_in_bytes memory.memsw.limit_in_bytes memory.max memory.swap.max pids.max \
    cpu.cfs_quota_us cpu.cfs_period_us cpu.max devices.list; do
    cat /sys/fs/cgroup/$file /sys/fs/cgroup/${file%%.*}/$file 2> /dev/null | sed "s/^/$file: /"
done
