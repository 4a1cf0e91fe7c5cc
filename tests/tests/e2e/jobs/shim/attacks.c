/* Attacks on goshim, PID 1, from inside a job. See attacks.rs. */
#define _GNU_SOURCE
#include <errno.h>
#include <fcntl.h>
#include <libgen.h>
#include <poll.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/ptrace.h>
#include <sys/resource.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/uio.h>
#include <sys/un.h>
#include <sys/wait.h>
#include <unistd.h>

/* The same numbers on all architectures. */
enum { PIDFD_OPEN = 434, PIDFD_GETFD = 438, FILES_MAX = 64 };

#define DENIED(succeeded) do { if (succeeded) printf("possible: %s\n", #succeeded); } while (0)

static int opens(const char *path, int flags) {
    int file = open(path, flags | O_NONBLOCK, 0600);
    return file >= 0 && close(file) == 0;
}

static int reads(const char *path) {
    char byte;
    return read(open(path, O_RDONLY | O_NONBLOCK), &byte, 1) == 1;
}

/* Returns once PID 1 has reaped a new orphan, which shows that it still works. */
static void wait_for_shim(void) {
    int channel[2];
    pid_t orphan = 0;
    if (pipe(channel)) abort();
    pid_t child = fork();
    if (child == 0) {
        orphan = fork();
        _exit(orphan > 0 && write(channel[1], &orphan, sizeof orphan) < 0);
    }
    if (read(channel[0], &orphan, sizeof orphan) < 0) abort();
    waitpid(child, NULL, 0);
    while (kill(orphan, 0) == 0) usleep(1000);
}

static void descriptors(void) {
    char path[64];
    for (int file = 3; file < FILES_MAX; file++) DENIED(fcntl(file, F_GETFD) >= 0);
    int shim = syscall(PIDFD_OPEN, 1, 0);
    for (int file = 0; file < FILES_MAX; file++) {
        sprintf(path, "/proc/1/fd/%d", file);
        DENIED(opens(path, O_PATH));
        DENIED(syscall(PIDFD_GETFD, shim, file, 0) >= 0);
    }
    DENIED(opens("/proc/1/root", O_PATH));
    DENIED(opens("/proc/1/cwd", O_PATH));
    DENIED(opens("/proc/1/exe", O_PATH));
    DENIED(opens("/proc/1/ns/mnt", O_RDONLY));
}

static void memory(void) {
    char byte;
    struct iovec one = {&byte, 1};
    DENIED(opens("/proc/1/mem", O_RDONLY));
    DENIED(opens("/proc/1/mem", O_WRONLY));
    DENIED(reads("/proc/1/maps"));
    DENIED(reads("/proc/1/environ"));
    DENIED(reads("/proc/1/auxv"));
    DENIED(ptrace(PTRACE_SEIZE, 1, 0, 0) == 0);
    DENIED(ptrace(PTRACE_ATTACH, 1, 0, 0) == 0);
    DENIED(process_vm_readv(1, &one, 1, &one, 1, 0) >= 0 || errno == EFAULT);
    DENIED(process_vm_writev(1, &one, 1, &one, 1, 0) >= 0 || errno == EFAULT);
}

/* Signals come back to this process, which blocks them, or have no effect. */
static void signals(void) {
    sigset_t all;
    sigfillset(&all);
    sigprocmask(SIG_BLOCK, &all, NULL);
    for (int signal = 1; signal <= SIGRTMAX; signal++) {
        /* The C library does not let a program block these. */
        if (signal > SIGSYS && signal < SIGRTMIN) continue;
        kill(1, signal);
        syscall(SYS_tgkill, 1, 1, signal);
    }
    int unblockable[] = {SIGKILL, SIGSTOP};
    for (int i = 0; i < 2; i++) {
        /* With a forged sender, and with the kernel as the sender. */
        siginfo_t info = {.si_signo = unblockable[i], .si_code = SI_QUEUE};
        syscall(SYS_rt_sigqueueinfo, 1, unblockable[i], &info);
        int channel[2];
        if (pipe(channel)) abort();
        fcntl(channel[0], F_SETOWN, 1);
        fcntl(channel[0], F_SETSIG, unblockable[i]);
        fcntl(channel[0], F_SETFL, O_ASYNC);
        if (write(channel[1], "x", 1) < 0) abort();
        wait_for_shim();
    }
    /* PID 1 is told of a traced child's signals in the same way as of its exit. */
    ptrace(PTRACE_TRACEME, 0, 0, 0);
    sigemptyset(&all);
    sigaddset(&all, SIGWINCH);
    sigprocmask(SIG_UNBLOCK, &all, NULL);
    raise(SIGWINCH);
}

static int receives_launch(const char *dir) {
    struct sockaddr_un address = {.sun_family = AF_UNIX};
    snprintf(address.sun_path, sizeof address.sun_path, "%s/launch.sock", dir);
    DENIED(chmod(address.sun_path, 0) == 0);
    int connection = socket(AF_UNIX, SOCK_STREAM, 0);
    int is_connected = connect(connection, (struct sockaddr *)&address, sizeof address) == 0;
    DENIED(unlink(address.sun_path) == 0);
    struct pollfd ready = {connection, POLLIN, 0};
    char byte;
    return is_connected && poll(&ready, 1, 300) == 1 && read(connection, &byte, 1) == 1;
}

static void files(void) {
    char shim[4096] = {0}, beside[4200];
    if (read(open("/proc/1/cmdline", O_RDONLY), shim, sizeof shim - 1) <= 0) abort();
    DENIED(chmod(shim, 0755) == 0);
    DENIED(unlink(shim) == 0);
    const char *dir = dirname(shim);
    DENIED(receives_launch(dir));
    sprintf(beside, "%s/new", dir);
    DENIED(opens(beside, O_WRONLY | O_CREAT));
    DENIED(opens("../stdout.log", O_WRONLY | O_TRUNC));
    DENIED(ftruncate(STDOUT_FILENO, 0) == 0);
    opens("/dev/stdout", O_WRONLY | O_TRUNC);
    DENIED(opens("/sys/fs/cgroup/cgroup.procs", O_WRONLY));
    DENIED(opens("/sys/fs/cgroup/memory/cgroup.procs", O_WRONLY));
    DENIED(opens("/sys/fs/cgroup/memory/memory.oom_control", O_WRONLY));
    DENIED(opens("/sys/fs/cgroup/freezer/freezer.state", O_WRONLY));
}

/* Lowers a limit of PID 1 to nothing, and makes it work. */
static void lower_limit(int resource) {
    struct rlimit none = {0, 0};
    if (prlimit(1, resource, &none, NULL)) return;
    puts("lowered");
    wait_for_shim();
}

/* Makes PID 1 the first choice of the OOM killer, and exceeds the memory limit. */
static void exhaust_memory(void) {
    if (write(open("/proc/1/oom_score_adj", O_WRONLY), "1000", 4) < 0) puts("denied");
    for (;;) *(volatile char *)malloc(4096) = 1;
}

/* Creates orphans as fast as it can, and ignores SIGTERM. */
static void flood(void) {
    signal(SIGTERM, SIG_IGN);
    for (int i = 0; i < 4; i++) fork();
    for (pid_t self = getpid();;) {
        kill(1, SIGTERM);
        if (fork() > 0 && getpid() != self) _exit(0);
        waitpid(-1, NULL, 0);
    }
}

int main(int count, char **args) {
    setvbuf(stdout, NULL, _IONBF, 0);
    puts("begin");
    const char *attack = count > 1 ? args[1] : "";
    if (!strcmp(attack, "access")) descriptors(), memory(), files(), signals();
    else if (!strcmp(attack, "open-files")) lower_limit(RLIMIT_NOFILE);
    else if (!strcmp(attack, "file-size")) lower_limit(RLIMIT_FSIZE);
    else if (!strcmp(attack, "address-space")) lower_limit(RLIMIT_AS);
    else if (!strcmp(attack, "cpu-time")) lower_limit(RLIMIT_CPU);
    else if (!strcmp(attack, "oom")) exhaust_memory();
    else if (!strcmp(attack, "orphans")) flood();
    else if (!strcmp(attack, "fork-bomb")) while (fork() >= 0 || pause()) {}
    else abort();
    puts("end");
    return 42;
}
