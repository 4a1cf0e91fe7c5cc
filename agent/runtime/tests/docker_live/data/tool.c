/* The program of test images that have no other, and system calls that BusyBox does not offer. */
#define _GNU_SOURCE
#include <arpa/inet.h>
#include <errno.h>
#include <fcntl.h>
#include <mqueue.h>
#include <sched.h>
#include <signal.h>
#include <stddef.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/file.h>
#include <sys/msg.h>
#include <sys/sem.h>
#include <sys/shm.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <sys/un.h>
#include <sys/wait.h>
#include <sys/xattr.h>
#include <unistd.h>

enum { KEY = 4711, PORT = 4711, USER_KEYRING = -4, KEYCTL_SEARCH = 10 };

static int is_orphan_reaped(void) {
    int channel[2];
    pid_t orphan = 0;
    if (pipe(channel)) return 0;
    pid_t child = fork();
    if (child == 0) {
        orphan = fork();
        _exit(orphan > 0 && write(channel[1], &orphan, sizeof orphan) < 0);
    }
    if (read(channel[0], &orphan, sizeof orphan) < 0) return 0;
    waitpid(child, NULL, 0);
    while (kill(orphan, 0) == 0) usleep(1000);
    return 1;
}

/* Prints what must be the same in every image, and exits with 7 after SIGTERM. */
static int report(void) {
    sigset_t term;
    sigemptyset(&term);
    sigaddset(&term, SIGTERM);
    sigprocmask(SIG_BLOCK, &term, NULL);
    char dir[256] = "", byte;
    const char *variable = getenv("FROM_JOB");
    printf("ids=%d:%d parent=%d", getuid(), getgid(), getppid());
    printf(" dir=%s", getcwd(dir, sizeof dir));
    printf(" writable=%d", open("new", O_WRONLY | O_CREAT | O_EXCL, 0600) >= 0);
    printf(" shm=%d", open("/dev/shm/new", O_WRONLY | O_CREAT | O_EXCL, 0600) >= 0);
    printf(" input=%d", (int)read(STDIN_FILENO, &byte, 1));
    printf(" variable=%s", variable ? variable : "");
    printf(" reaped=%d\rready", is_orphan_reaped());
    fflush(stdout);
    int signal;
    sigwait(&term, &signal);
    fputs("terminated", stderr);
    return 7;
}

/* Prints the errors of system calls that a seccomp filter or a missing capability denies. */
static int calls(void) {
#define CALL(...) (errno = 0, syscall(__VA_ARGS__), printf("%s: %d\n", #__VA_ARGS__, errno))
    CALL(SYS_keyctl, -1);
    CALL(SYS_bpf, -1, 0, 0);
    CALL(SYS_perf_event_open, 0, 0, 0, 0, 0);
    CALL(SYS_userfaultfd, -1);
    CALL(SYS_personality, 0x40000);
    CALL(SYS_setns, -1, 0);
    CALL(SYS_mount, 0, 0, 0, 0, 0);
    CALL(SYS_chroot, "/");
    CALL(SYS_socket, AF_PACKET, SOCK_RAW, 0);
    CALL(SYS_setuid, 0);
    CALL(SYS_unshare, CLONE_NEWUSER);
    return 0;
}

static int bind_port(int type) {
    struct sockaddr_in address = {AF_INET, htons(PORT), {htonl(INADDR_LOOPBACK)}};
    int file = socket(AF_INET, type, 0);
    return bind(file, (struct sockaddr *)&address, sizeof address) ? -1 : file;
}

static int bind_abstract(void) {
    struct sockaddr_un address = {AF_UNIX, "\0left"};
    int file = socket(AF_UNIX, SOCK_STREAM, 0);
    return bind(file, (struct sockaddr *)&address, sizeof address) ? -1 : file;
}

/* Keeps a descriptor open in a daemon. */
static int keep(int file) {
    if (file >= 0 && fork() == 0) {
        setsid();
        for (;;) pause();
    }
    return file;
}

/* Keeps a descriptor open without a process: in a socket that is sent to itself. The kernel collects
 * that when anybody on the host closes a Unix socket, so a daemon holds it until the task ends. */
static int keep_in_flight(int file) {
    int pair[2];
    if (file < 0 || socketpair(AF_UNIX, SOCK_DGRAM, 0, pair)) return -1;
    int files[] = {file, pair[0], pair[1]};
    union { struct cmsghdr header; char bytes[CMSG_SPACE(sizeof files)]; } control = {0};
    control.header.cmsg_len = CMSG_LEN(sizeof files);
    control.header.cmsg_level = SOL_SOCKET;
    control.header.cmsg_type = SCM_RIGHTS;
    memcpy(CMSG_DATA(&control.header), files, sizeof files);
    struct msghdr message = {.msg_control = &control, .msg_controllen = sizeof control};
    return sendmsg(pair[0], &message, 0) < 0 || close(file) ? -1 : keep(pair[1]);
}

/* The server closes first, so its port stays in the state TIME_WAIT. */
static int close_connection(void) {
    struct sockaddr address;
    socklen_t length = sizeof address;
    int server = bind_port(SOCK_STREAM), client = socket(AF_INET, SOCK_STREAM, 0);
    if (listen(server, 1) || getsockname(server, &address, &length)) return -1;
    return connect(client, &address, length) ? -1 : close(accept(server, NULL, NULL));
}

static int lock(const char *path) {
    int file = open(path, O_RDONLY);
    return flock(file, LOCK_EX | LOCK_NB) ? -1 : file;
}

#define IS(name) (!strcmp(kind, name))

/* Creates something, or finds it. Returns a negative number if that fails. */
static long object(const char *kind, const char *path, int create) {
    int flags = create ? IPC_CREAT | 0666 : 0;
    if (IS("shm")) return shmget(KEY, 1, flags);
    if (IS("semaphore")) return semget(KEY, 1, flags);
    if (IS("queue")) return msgget(KEY, flags);
    if (IS("mqueue")) return mq_open("/left", create ? O_CREAT : O_RDONLY, 0666, NULL);
    if (IS("xattr") && create) return setxattr(path, "user.left", "1", 1, 0);
    if (IS("xattr")) return getxattr(path, "user.left", NULL, 0);
    if (IS("key") && create) return syscall(SYS_add_key, "user", "left", "1", 1, USER_KEYRING);
    if (IS("key")) return syscall(SYS_keyctl, KEYCTL_SEARCH, USER_KEYRING, "user", "left", 0);
    if (IS("time-wait") && create) return close_connection();
    if (IS("in-flight") && create) return keep_in_flight(bind_port(SOCK_DGRAM));
    /* These are found when they are in use. */
    int file;
    if (IS("tcp")) file = bind_port(SOCK_STREAM);
    else if (IS("udp")) file = bind_port(SOCK_DGRAM);
    else if (IS("abstract")) file = bind_abstract();
    else if (IS("lock")) file = lock(path);
    else abort();
    return create ? keep(file) : file < 0 ? 0 : -1;
}

int main(int count, char **args) {
    const char *kind = count > 1 ? args[1] : "";
    if (IS("report")) return report();
    if (IS("calls")) return calls();
    if (count > 2 && (IS("leave") || IS("find"))) return object(args[2], args[3], IS("leave")) < 0;
    abort();
}
