/* meta_etcd_resolver.c: see meta_etcd_resolver.h. */
#include "control/meta/etcd/meta_etcd_resolver.h"

#include <arpa/inet.h>
#include <netdb.h>
#include <pthread.h>
#include <stdio.h>
#include <time.h>

#define NAMES_MAX 32
#define HOST_SIZE 256
#define REFRESH_S 10 /* so a member that has moved is found again */
#define RETRY_S	  1

struct name {
	char host[HOST_SIZE], addresses[ETCD_ADDRESSES_SIZE];
	const char *error; /* of the last look-up; static, or NULL */
	time_t used_s, due_s;
	bool is_resolving; /* a thread has it, and `host` does not change */
};

static struct name names[NAMES_MAX];
static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;

static time_t now_s(void)
{
	struct timespec now;
	clock_gettime(CLOCK_MONOTONIC, &now);
	return now.tv_sec + 1; /* 0 means never */
}

static void *resolve_main(void *arg)
{
	struct name *name = arg;
	struct addrinfo *found = NULL;
	char addresses[ETCD_ADDRESSES_SIZE] = "", one[64];
	size_t used = 0;
	int code = getaddrinfo(name->host, NULL, &(struct addrinfo){.ai_socktype = SOCK_STREAM}, &found);
	for (const struct addrinfo *a = code ? NULL : found; a; a = a->ai_next) {
		if (getnameinfo(a->ai_addr, a->ai_addrlen, one, sizeof(one), NULL, 0, NI_NUMERICHOST) != 0 ||
		    strchr(one, '%') || used + strlen(one) + sizeof(",[]") > sizeof(addresses))
			continue;
		used += (size_t)snprintf(addresses + used, sizeof(addresses) - used,
					 a->ai_family == AF_INET6 ? "%s[%s]" : "%s%s", used ? "," : "", one);
	}
	if (!code)
		freeaddrinfo(found);

	pthread_mutex_lock(&lock);
	if (used)
		memcpy(name->addresses, addresses, sizeof(addresses));
	name->error = used ? NULL : code ? gai_strerror(code) : "it has no usable address";
	name->due_s = now_s() + (used ? REFRESH_S : RETRY_S);
	name->is_resolving = false;
	pthread_mutex_unlock(&lock);
	return NULL;
}

/* With the lock. A new name replaces the least recently used. NULL: all are being looked up. */
static struct name *name_find(const char *host)
{
	struct name *oldest = NULL;
	for (struct name *name = names; name < names + NAMES_MAX; name++) {
		if (strcmp(name->host, host) == 0)
			return name;
		if (!name->is_resolving && (!oldest || name->used_s < oldest->used_s))
			oldest = name;
	}
	if (oldest) {
		*oldest = (struct name){0};
		snprintf(oldest->host, sizeof(oldest->host), "%s", host);
	}
	return oldest;
}

enum etcd_lookup etcd_resolve(const char *host, char out[ETCD_ADDRESSES_SIZE])
{
	struct in_addr numeric;
	pthread_t thread;
	if (*host == '[' || inet_pton(AF_INET, host, &numeric) == 1)
		return ETCD_LOOKUP_NUMERIC;

	enum etcd_lookup result = ETCD_LOOKUP_PENDING;
	pthread_mutex_lock(&lock);
	struct name *name = name_find(host);
	if (name) {
		name->used_s = now_s();
		if (!name->is_resolving && name->used_s >= name->due_s &&
		    pthread_create(&thread, NULL, resolve_main, name) == 0) {
			name->is_resolving = true;
			pthread_detach(thread);
		}
		result = *name->addresses ? ETCD_LOOKUP_FOUND : name->error ? ETCD_LOOKUP_FAILED : result;
		snprintf(out, ETCD_ADDRESSES_SIZE, "%s",
			 result == ETCD_LOOKUP_FAILED ? name->error : name->addresses);
	}
	pthread_mutex_unlock(&lock);
	return result;
}
