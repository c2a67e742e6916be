/* etcd_address.c: this machine's IP addresses; see etcd_host.h. */
#include "daemon/etcd/etcd_host.h"

#include <ifaddrs.h>
#include <net/if.h>
#include <netdb.h>
#include <netinet/in.h>
#include <unistd.h>

/* False also for a link-local IPv6 address, which comes with its interface's name. */
static bool address_text(const struct sockaddr *address, char out[ETCD_ADDRESS_SIZE])
{
	char host[NI_MAXHOST];
	const socklen_t len =
		address->sa_family == AF_INET ? sizeof(struct sockaddr_in) : sizeof(struct sockaddr_in6);
	return getnameinfo(address, len, host, sizeof(host), NULL, 0, NI_NUMERICHOST) == 0 &&
	       etcd_address_parse(host, out);
}

struct js *etcd_host_addresses(void)
{
	static const int families[] = {AF_INET, AF_INET6};
	struct js *list = js_array();
	struct ifaddrs *all;
	if (getifaddrs(&all) != 0)
		return list;
	for (size_t f = 0; f < ARRAY_COUNT(families) && !js_length(list); f++) {
		for (const struct ifaddrs *i = all; i; i = i->ifa_next) {
			char address[ETCD_ADDRESS_SIZE];
			if (i->ifa_addr && i->ifa_addr->sa_family == families[f] &&
			    (i->ifa_flags & (IFF_RUNNING | IFF_LOOPBACK)) == IFF_RUNNING &&
			    address_text(i->ifa_addr, address) && strncmp(address, "169.254.", 8) != 0)
				js_push_text(list, address);
		}
	}
	freeifaddrs(all);
	return list;
}

/* Binding or connecting a UDP socket sends nothing, and lets the kernel say which address it would use. */
static bool own_address(const char *address, bool is_peer, char out[ETCD_ADDRESS_SIZE])
{
	const struct addrinfo hints = {.ai_flags = AI_NUMERICHOST | AI_NUMERICSERV,
				       .ai_socktype = SOCK_DGRAM};
	struct addrinfo *a;
	struct sockaddr_storage own = {0};
	socklen_t len = sizeof(own);
	if (getaddrinfo(address, is_peer ? "9" : "0", &hints, &a) != 0)
		return false;
	const int fd = socket(a->ai_family, SOCK_DGRAM | SOCK_CLOEXEC, 0);
	const bool ok = fd >= 0 &&
			(is_peer ? connect(fd, a->ai_addr, a->ai_addrlen)
				 : bind(fd, a->ai_addr, a->ai_addrlen)) == 0 &&
			getsockname(fd, (struct sockaddr *)&own, &len) == 0 &&
			address_text((const struct sockaddr *)&own, out);
	if (fd >= 0)
		close(fd);
	freeaddrinfo(a);
	return ok;
}

bool etcd_host_has_address(const char *address)
{
	char same[ETCD_ADDRESS_SIZE];
	return own_address(address, false, same);
}

bool etcd_host_address_toward(const char *peer, char out[ETCD_ADDRESS_SIZE])
{
	return own_address(peer, true, out);
}
