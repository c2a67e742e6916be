/*
 * delay_relay.c: a network between TUN devices that holds every IPv4 packet for a fixed time.
 *
 *     delay_relay ONE_WAY_US FD...      each FD is an open TUN device; the first gets the packets for x.x.x.1, and so on
 *
 * It keeps the order of packets, and limits no bandwidth. When its queue is full it leaves packets in the devices' own queues.
 */
#include "base/base.h"

#include <errno.h>
#include <fcntl.h>
#include <netinet/ip.h>
#include <poll.h>
#include <stdio.h>
#include <sys/prctl.h>
#include <time.h>
#include <unistd.h>

#define DEVICES_MAX 16
#define QUEUE_MAX   1024

static struct packet {
	uint64_t due_ns;
	size_t length;
	union {
		struct iphdr header;
		char bytes[IP_MAXPACKET];
	};
} queue[QUEUE_MAX];

/* The delay is constant, so the oldest packet is always the next one due. */
static size_t oldest, queued;

static uint64_t now_ns(void)
{
	struct timespec now;
	clock_gettime(CLOCK_MONOTONIC, &now);
	return (uint64_t)now.tv_sec * 1000000000 + (uint64_t)now.tv_nsec;
}

static void packet_take(int fd, uint64_t delay_ns)
{
	struct packet *packet = &queue[(oldest + queued) % QUEUE_MAX];
	ssize_t length = read(fd, packet->bytes, sizeof(packet->bytes));
	if (length < (ssize_t)sizeof(packet->header) || packet->header.version != 4)
		return;
	packet->length = (size_t)length;
	packet->due_ns = now_ns() + delay_ns;
	queued++;
}

int main(int argc, char **argv)
{
	long delay_us = argc > 1 ? strtol(argv[1], NULL, 10) : 0;
	if (argc < 4 || argc > DEVICES_MAX + 2 || delay_us <= 0 || delay_us >= 1000000) {
		fputs("usage: delay_relay ONE_WAY_US FD..., with ONE_WAY_US from 1 to 999999, and 2 to 16 "
		      "descriptors\n",
		      stderr);
		return 2;
	}
	size_t count = (size_t)argc - 2;
	struct pollfd devices[DEVICES_MAX];
	for (size_t i = 0; i < count; i++) {
		devices[i] = (struct pollfd){.fd = (int)strtol(argv[i + 2], NULL, 10), .events = POLLIN};
		if (fcntl(devices[i].fd, F_SETFL, O_NONBLOCK)) {
			fprintf(stderr, "delay_relay: descriptor %s: %s\n", argv[i + 2], strerror(errno));
			return 1;
		}
	}
	prctl(PR_SET_TIMERSLACK, 1);

	for (;;) {
		uint64_t now = now_ns();
		if (queued && queue[oldest].due_ns <= now) {
			const struct packet *packet = &queue[oldest];
			size_t to = (ntohl(packet->header.daddr) & 0xff) - (size_t)1;
			if (to < count && write(devices[to].fd, packet->bytes, packet->length) < 0)
				perror("delay_relay: a packet was lost");
			/* An empty queue starts over, so that a light load stays in the processor's cache. */
			oldest = --queued ? (oldest + 1) % QUEUE_MAX : 0;
			continue;
		}
		struct timespec wait = {.tv_nsec = queued ? (long)(queue[oldest].due_ns - now) : 0};
		if (ppoll(devices, queued < QUEUE_MAX ? count : 0, queued ? &wait : NULL, NULL) <= 0)
			continue;
		for (size_t i = 0; i < count && queued < QUEUE_MAX; i++) {
			if (devices[i].revents & ~POLLIN) {
				fprintf(stderr, "delay_relay: descriptor %d is not a working TUN device\n",
					devices[i].fd);
				return 1;
			}
			if (devices[i].revents)
				packet_take(devices[i].fd, (uint64_t)delay_us * 1000);
		}
	}
}
