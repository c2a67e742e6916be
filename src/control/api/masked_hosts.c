/* masked_hosts.c: finds the host that a masked name stands for (base/host_mask.h). See route.h. */
#include "control/api/route.h"

#include "base/host_mask.h"

#include <stdio.h>

struct search {
	struct node *node;
	char masked[REF_TEXT_MAX];
	char found[REF_TEXT_MAX]; /* "": none yet */
	bool is_ambiguous;
	bool is_listed_masked; /* the masked name itself is on the list */
};

static void name_try(struct search *s, const char *nqn)
{
	char name[REF_TEXT_MAX];
	struct uuid token;
	snprintf(name, sizeof(name), "%.*s", (int)lease_token_split(nqn, &token), nqn);
	if (strcmp(name, s->masked) == 0 || !host_name_matches(s->masked, name))
		return;
	s->is_ambiguous |= *s->found && strcmp(s->found, name) != 0;
	memcpy(s->found, name, sizeof(name));
}

static void listed_try(void *ctx, const struct node_host *host)
{
	struct search *s = ctx;
	const char *attached = node_host_attached(host);
	s->is_listed_masked |= strcmp(host->nqn, s->masked) == 0;
	name_try(s, host->nqn);
	if (attached)
		name_try(s, attached);
}

static void refused_try(void *ctx, const char *nqn)
{
	struct search *s = ctx;
	s->is_ambiguous |= strcmp(nqn, s->masked) == 0; /* as in nvmf_server_refused_walk */
	name_try(s, nqn);
}

static bool association_try(void *ctx, const struct nvmf_association *a)
{
	name_try(ctx, a->hostnqn);
	return true;
}

/* A list that cannot be read here names nobody. */
static void volume_try(void *ctx, const struct node_volume *v)
{
	struct search *s = ctx;
	char id[UUID_TEXT_LEN + 1];
	(void)!node_volume_hosts(s->node, uuid_format(&v->info.id, id), listed_try, s, &(struct node_why){0});
}

static int cluster_search(struct call *c, struct search *s)
{
	struct elsewhere *others = elsewhere_all(s->node, (char[NODE_NAME_SIZE]){0});
	elsewhere_fetch(c->api, c->request->caller, others, "/v1/nvme", 0);
	for (uint32_t i = 0; i < others->count; i++) {
		const struct js *connected = js_get(others->of[i].answer, "associations"),
				*refused = js_get(others->of[i].answer, "refused_hosts");
		for (size_t k = 0; k < js_length(connected); k++)
			name_try(s, js_text(js_get(js_at(connected, k), "host")) ?: "");
		for (size_t k = 0; k < js_length(refused); k++)
			refused_try(s, js_text(js_at(refused, k)) ?: "");
	}
	elsewhere_free(others);
	node_nvme_walk(s->node, NULL, association_try, s);
	node_refused_hosts_walk(s->node, refused_try, s);
	return volumes_in_turns(c->api, "", &c->shown, volume_try, s, &c->why);
}

int masked_host_resolve(struct call *c, const char *volume_ref, const char *shown, bool is_to_remove,
			char out[REF_TEXT_MAX])
{
	struct search s = {c->api->node};
	snprintf(out, REF_TEXT_MAX, "%s", shown);
	if (!host_name_is_masked(shown))
		return 0;
	/* An event names a host with its lease token, which is no part of its entry. */
	const char *suffix = strstr(shown, LEASE_SUFFIX);
	out[suffix ? (size_t)(suffix - shown) : strlen(out)] = '\0';
	if (!host_name_is_masked(out))
		return 0;
	memcpy(s.masked, out, sizeof(s.masked));
	int err = node_volume_hosts(s.node, volume_ref, listed_try, &s, &c->why);
	if (!err && !is_to_remove)
		err = cluster_search(c, &s);
	if (err)
		return err;
	if (!s.is_ambiguous && *s.found)
		memcpy(out, s.found, sizeof(s.found));
	if (!s.is_ambiguous && (*s.found || (is_to_remove && s.is_listed_masked)))
		return 0;
	err = why_set(&c->why, s.is_ambiguous ? OXE_INVAL : OXE_NOENT, "%.200s is a masked name, which %s",
		      s.masked,
		      s.is_ambiguous ? "several hosts may have"
		      : is_to_remove ? "no host on the volume's access list has"
				     : "no known host has");
	if (is_to_remove && !s.is_ambiguous)
		c->why.reason = HOST_NOT_LISTED;
	why_hint(&c->why, "give the whole name, from %s",
		 is_to_remove ? "'oxbow volume show'" : "the host's /etc/nvme/hostnqn");
	return err;
}
