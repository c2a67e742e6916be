/* etcd_address.c: this machine's IP addresses; see etcd_host.h. */
#include "daemon/etcd/etcd_host.h"

#include <arpa/inet.h>
#include <ifaddrs.h>
#include <linux/if_addr.h>
#include <net/if.h>
#include <netdb.h>
#include <netinet/in.h>
#include <stdio.h>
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

bool etcd_host_address_is_passing(const char *address)
{
	enum { FLAGS_FIELD = 4 }; /* after the address, the interface, the prefix length and the scope */
	uint8_t raw[16];
	char hex[2 * sizeof(raw) + 1], line[128];
	unsigned long flags = 0;
	FILE *list = inet_pton(AF_INET6, address, raw) == 1 ? fopen("/proc/self/net/if_inet6", "re") : NULL;
	if (!list)
		return false;
	for (size_t i = 0; i < sizeof(raw); i++)
		snprintf(hex + 2 * i, 3, "%02x", raw[i]);
	while (fgets(line, sizeof(line), list)) {
		char *at = line + strlen(hex);
		for (int field = 1; field <= FLAGS_FIELD && strncmp(line, hex, strlen(hex)) == 0; field++)
			flags = strtoul(at, &at, 16);
	}
	fclose(list);
	return flags & (IFA_F_TEMPORARY | IFA_F_DEPRECATED | IFA_F_TENTATIVE | IFA_F_DADFAILED);
}

static const uint8_t *bytes_of(const struct sockaddr *address, int family)
{
	const void *any = address;
	return family == AF_INET ? (const uint8_t *)&((const struct sockaddr_in *)any)->sin_addr
				 : ((const struct sockaddr_in6 *)any)->sin6_addr.s6_addr;
}

static bool shares_subnet(const struct ifaddrs *i, const char *peers)
{
	const int family = i->ifa_addr->sa_family;
	char *list = mem_strdup(peers), *rest = list;
	bool shares = false;
	for (const char *peer; i->ifa_netmask && !shares && (peer = strsep(&rest, ","));) {
		const uint8_t *own = bytes_of(i->ifa_addr, family), *mask = bytes_of(i->ifa_netmask, family);
		uint8_t raw[16];
		shares = inet_pton(family, peer, raw) == 1;
		for (size_t k = 0; shares && k < (family == AF_INET ? 4u : 16u); k++)
			shares = !((own[k] ^ raw[k]) & mask[k]);
	}
	free(list);
	return shares;
}

static struct js *addresses_of(int family, const char *peers)
{
	struct js *list = js_array();
	struct ifaddrs *all;
	if (getifaddrs(&all) != 0)
		return list;
	for (const struct ifaddrs *i = all; i; i = i->ifa_next) {
		char address[ETCD_ADDRESS_SIZE];
		if (i->ifa_addr && i->ifa_addr->sa_family == family &&
		    (i->ifa_flags & (IFF_RUNNING | IFF_LOOPBACK)) == IFF_RUNNING &&
		    address_text(i->ifa_addr, address) && strncmp(address, "169.254.", 8) != 0 &&
		    !etcd_host_address_is_passing(address) && (!peers || shares_subnet(i, peers)))
			js_push_text(list, address);
	}
	freeifaddrs(all);
	return list;
}

struct js *etcd_host_addresses(void)
{
	struct js *list = addresses_of(AF_INET, NULL);
	if (js_length(list))
		return list;
	js_free(list);
	return addresses_of(AF_INET6, NULL);
}

struct js *etcd_host_addresses_like(const char *former, const char *peers)
{
	return addresses_of(strchr(former, ':') ? AF_INET6 : AF_INET, peers);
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
	if (!own_address(peer, true, out))
		return false;
	if (!etcd_host_address_is_passing(out))
		return true;
	/* The kernel prefers a temporary address to the one that it was made beside. */
	struct js *beside = etcd_host_addresses_like(out, out);
	const bool is_clear = js_length(beside) == 1 && etcd_address_parse(js_text(js_at(beside, 0)), out);
	js_free(beside);
	return is_clear;
}
