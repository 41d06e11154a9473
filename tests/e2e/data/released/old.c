// The only program in the recorded images. It has no C library, so that the archives stay small. x86_64 only.
//
//   old            prints a line and waits for SIGTERM
//   old exit       exits at once
//   old cat FILE   prints the file, or "missing"
//   old touch FILE creates the file, and exits
//   old noisy      first prints enough to rotate a small log
//   old change     first changes the file system, unless an earlier run did
//   old plugin     serves one volume as a managed plugin

#include <asm/unistd.h>
#include <linux/fcntl.h>

enum { SIGTERM = 15, AF_UNIX = 1, SOCK_STREAM = 1, SHUT_WR = 1 };

static char buffer[4096];

static long call(long number, long first, long second, long third, long fourth) {
    register long r10 __asm__("r10") = fourth;
    __asm__ volatile("syscall" : "+a"(number) : "D"(first), "S"(second), "d"(third), "r"(r10) : "rcx", "r11", "memory");
    return number;
}

static void put(long file, const char *text) {
    long length = 0;
    while (text[length]) length++;
    call(__NR_write, file, (long)text, length, 0);
}

static int starts_with(const char *text, const char *prefix) {
    while (*prefix)
        if (*text++ != *prefix++) return 0;
    return 1;
}

static int contains(const char *text, const char *part) {
    for (; *text; text++)
        if (starts_with(text, part)) return 1;
    return 0;
}

static void fill_buffer(long file) {
    long length = call(__NR_read, file, (long)buffer, sizeof buffer - 1, 0);
    buffer[length > 0 ? length : 0] = 0;
}

static int load(const char *path) {
    long file = call(__NR_open, (long)path, O_RDONLY, 0, 0);
    fill_buffer(file);
    return file >= 0;
}

static void store(const char *path) {
    put(call(__NR_open, (long)path, O_WRONLY | O_CREAT, 0644, 0), buffer);
}

// Leaves a whiteout, an opaque directory, and a random line that a later run could not make again.
static void change(void) {
    if (load("/changed")) return;
    call(__NR_unlink, (long)"/removed", 0, 0, 0);
    call(__NR_unlink, (long)"/replaced/file", 0, 0, 0);
    call(__NR_rmdir, (long)"/replaced", 0, 0, 0);
    call(__NR_mkdir, (long)"/replaced", 0755, 0, 0);
    load("/proc/sys/kernel/random/uuid");
    store("/changed");
    store("/data/changed");
    put(1, buffer);
}

// One answer has the fields of all calls, and the daemon reads those that it expects.
static void serve_volume(void) {
    static const struct {
        short family;
        char path[108];
    } address = {AF_UNIX, "/run/docker/plugins/old.sock"};
    call(__NR_mkdir, (long)"/data/plugged", 0755, 0, 0);
    call(__NR_unlink, (long)address.path, 0, 0, 0);
    long listener = call(__NR_socket, AF_UNIX, SOCK_STREAM, 0, 0);
    call(__NR_bind, listener, (long)&address, sizeof address, 0);
    call(__NR_listen, listener, 16, 0, 0);
    for (;;) {
        long client = call(__NR_accept, listener, 0, 0, 0);
        fill_buffer(client);
        if (starts_with(buffer, "POST /VolumeDriver.Create")) store("/data/created");
        int is_get = starts_with(buffer, "POST /VolumeDriver.Get");
        // The daemon asks every plugin for every name. The body may arrive after the head.
        while (is_get && buffer[0] && !contains(buffer, "}")) fill_buffer(client);
        int exists = contains(buffer, "plugged") && call(__NR_access, (long)"/data/created", 0, 0, 0) == 0;
        if (is_get && !exists) {
            put(client, "HTTP/1.0 500 Error\r\n\r\n{\"Err\":\"no such volume\"}");
        } else if (buffer[0]) {
            put(client, "HTTP/1.0 200 OK\r\n\r\n{\"Implements\":[\"VolumeDriver\"],\"Mountpoint\":\"/data/plugged\","
                        "\"Capabilities\":{\"Scope\":\"local\"},\"Volumes\":[{\"Name\":\"plugged\"}],"
                        "\"Volume\":{\"Name\":\"plugged\",\"Mountpoint\":\"/data/plugged\"}}");
        }
        // Closing with unread bytes would reset the connection.
        call(__NR_shutdown, client, SHUT_WR, 0, 0);
        while (buffer[0]) fill_buffer(client);
        call(__NR_close, client, 0, 0, 0);
    }
}

static void leave(void) {
    call(__NR_exit, 0, 0, 0, 0);
}

__attribute__((used)) static void run(char **stack) {
    // The first process of a container ignores signals without a handler. 0x04000000 is SA_RESTORER.
    long action[4] = {(long)leave, 0x04000000, (long)leave, 0};
    call(__NR_rt_sigaction, SIGTERM, (long)action, 0, 8);
    const char *verb = stack[2] ? stack[2] : "";
    if (starts_with(verb, "exit")) leave();
    if (starts_with(verb, "cat")) {
        put(1, load(stack[3]) ? buffer : "missing\n");
        leave();
    }
    if (starts_with(verb, "touch")) {
        store(stack[3]);
        leave();
    }
    if (starts_with(verb, "plugin")) serve_volume();
    if (starts_with(verb, "change")) change();
    if (starts_with(verb, "noisy"))
        for (int line = 0; line < 100; line++) put(1, "old data\n");
    put(1, "old data\n");
    for (;;) call(__NR_pause, 0, 0, 0, 0);
}

__asm__(".globl _start\n_start: mov %rsp, %rdi\ncall run");
