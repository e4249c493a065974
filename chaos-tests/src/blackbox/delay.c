/* usage: delay DEVICE
 *
 * Returns each packet that is routed into this TUN device to the kernel after half a round trip.
 * Each byte on standard input sets the round trip, in milliseconds. The program ends with its input.
 *
 * It stands in for `tc netem`, which some kernels lack. It is in C because of the ioctl. */
#define _GNU_SOURCE
#include <err.h>
#include <fcntl.h>
#include <linux/if_tun.h>
#include <net/if.h>
#include <poll.h>
#include <stdint.h>
#include <string.h>
#include <sys/ioctl.h>
#include <time.h>
#include <unistd.h>

#define MTU 1500
/* Enough for 25 ms at 3 Gbit/s. Further packets wait in the queue of the device. */
#define QUEUE_MAX 8192

static struct packet {
    int64_t due_ns;
    ssize_t size;
    char bytes[MTU];
} queue[QUEUE_MAX];

static int64_t now_ns(void) {
    struct timespec now;
    clock_gettime(CLOCK_MONOTONIC, &now);
    return now.tv_sec * INT64_C(1000000000) + now.tv_nsec;
}

int main(int argc, char **argv) {
    if (argc != 2) errx(2, "usage: delay DEVICE");
    struct ifreq request = {.ifr_flags = IFF_TUN | IFF_NO_PI};
    strncpy(request.ifr_name, argv[1], IFNAMSIZ - 1);
    int device = open("/dev/net/tun", O_RDWR | O_NONBLOCK);
    if (device < 0 || ioctl(device, TUNSETIFF, &request) < 0) err(1, "%s", argv[1]);

    uint8_t round_trip_ms = 0;
    for (uint64_t received = 0, sent = 0;;) {
        struct timespec timeout = {0};
        for (; sent < received; sent++) {
            const struct packet *oldest = &queue[sent % QUEUE_MAX];
            timeout.tv_nsec = oldest->due_ns - now_ns();
            if (timeout.tv_nsec > 0) break;
            if (write(device, oldest->bytes, oldest->size) < 0) warn("a packet is lost");
        }
        struct pollfd inputs[] = {
            {.fd = STDIN_FILENO, .events = POLLIN},
            {.fd = device, .events = received - sent < QUEUE_MAX ? POLLIN : 0},
        };
        if (ppoll(inputs, 2, sent < received ? &timeout : NULL, NULL) < 0) err(1, "ppoll");
        if (inputs[0].revents != 0 && read(STDIN_FILENO, &round_trip_ms, 1) != 1) return 0;
        for (; received - sent < QUEUE_MAX; received++) {
            struct packet *next = &queue[received % QUEUE_MAX];
            next->size = read(device, next->bytes, MTU);
            if (next->size <= 0) break;
            next->due_ns = now_ns() + round_trip_ms * 500000;
        }
    }
}
