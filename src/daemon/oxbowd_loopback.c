/*
 * oxbowd_loopback.c: lists the hosts that were connected on loopback when this daemon replaced one of 0.5.0, which needed no entry there.
 *
 * The kernel still has their controllers, and would remove their devices at the first refusal. So the target admits them until each has the entry
 * that 'oxbow attach' would have made. That is done once: later, a controller without an entry is that of a host which was removed.
 */
#include "oxbowd.h"

#include "base/array.h"
#include "base/lease_token.h"
#include "base/log.h"
#include "data/nvme/nvme_nqn.h"
#include "host/host_peer.h"

#include <stdio.h>

#define DONE_FILE "loopback-hosts-listed"

struct loopback_host {
	char subnqn[NVME_NQN_FIELD], hostnqn[NVME_NQN_FIELD];
	struct uuid id; /* of the volume or snapshot */
};

static struct {
	struct node *node;
	struct engines *engines;
	struct loopback_host *hosts; /* that have no entry yet */
	size_t count, capacity;
} pending;

static void host_note(void *ctx, const char *subnqn, const char *hostnqn)
{
	struct loopback_host h;
	(void)ctx;
	if (nvme_nqn_to_volume(subnqn, &h.id) != 0 && nvme_nqn_to_snapshot(subnqn, &h.id) != 0)
		return;
	snprintf(h.subnqn, sizeof(h.subnqn), "%s", subnqn);
	snprintf(h.hostnqn, sizeof(h.hostnqn), "%s", hostnqn);
	ARRAY_MAKE_SPACE(pending.hosts, pending.count, pending.capacity);
	pending.hosts[pending.count++] = h;
}

bool loopback_host_is_being_listed(const char *subnqn, const char *hostnqn)
{
	for (size_t i = 0; i < pending.count; i++)
		if (strcmp(pending.hosts[i].subnqn, subnqn) == 0 &&
		    strcmp(pending.hosts[i].hostnqn, hostnqn) == 0)
			return true;
	return false;
}

static void entry_count(void *ctx, const struct node_host *host)
{
	*(unsigned *)ctx += !node_host_attached(host);
}

static int host_list(const struct loopback_host *h, struct node_why *why)
{
	char volume[UUID_TEXT_LEN + 1], name[NVME_NQN_FIELD], entry[NVME_NQN_FIELD];
	struct uuid volume_id = h->id, token;
	if (nvme_nqn_to_volume(h->subnqn, &volume_id) != 0 &&
	    engines_volume_of(pending.engines, &h->id, &volume_id) != 0)
		return OXE_NOENT;

	/* Loopback was open only to the volumes that listed nobody. */
	unsigned listed_count = 0;
	int err = node_volume_hosts(pending.node, uuid_format(&volume_id, volume), entry_count, &listed_count,
				    why);
	if (err || listed_count)
		return err;

	snprintf(name, sizeof(name), "%.*s", (int)lease_token_split(h->hostnqn, &token), h->hostnqn);
	const bool fits = nvme_nqn_of_attachment(node_id(pending.node), &h->id, name, entry) == 0;
	return node_volume_allow(pending.node, volume, fits ? entry : name,
				 &(struct node_host_secrets){"", "", "", .is_name_only = true},
				 &(bool){false}, &(struct node_host){0}, why);
}

static void listing_main(void *arg)
{
	(void)arg;
	while (pending.count) {
		const bool was_ready = node_is_ready(pending.node);
		for (size_t i = pending.count; i-- > 0;) {
			/* A volume that a ready node does not know is another daemon's. */
			const int err = host_list(&pending.hosts[i], &(struct node_why){0});
			if (!err || (err == OXE_NOENT && was_ready))
				pending.hosts[i] = pending.hosts[--pending.count];
		}
		if (pending.count)
			fiber_sleep(NS_PER_S);
	}
	free(pending.hosts);
	const int err = files_save(DONE_FILE, "");
	if (err)
		LOG_WARN("daemon.file_not_saved", "cannot write to the data directory",
			 F_STR("file", DONE_FILE), F_ERR(err));
}

void loopback_hosts_start(const struct daemon_options *options, struct node *node, struct engines *engines)
{
	char *text;
	if (files_load(DONE_FILE, &text) == 0) {
		free(text);
		return;
	}
	pending.node = node;
	pending.engines = engines;
	/* With one of these options, the upgrade changes nothing about who is admitted. */
	if (!options->nvme_insecure && !options->nvme_listed_hosts && !options->nvme_authenticated)
		host_kernel_loopback_walk(host_note, NULL);
	fiber_spawn_big(node_rt(node), "loopback-hosts", listing_main, NULL);
}
