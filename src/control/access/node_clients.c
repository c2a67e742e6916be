/*
 * node_clients.c: who has what open, asked of each frontend. Nobody writes down that a host has a volume: what is connected is what there is, and so it cannot be
 * wrong. What a host itself wants to have attached is on record there (host/attach).
 */
#include "control/access/access.h"

#include "control/context/node_impl.h"

#include <stdio.h>

struct walk {
	void (*fn)(void *ctx, const struct node_client *c);
	void *ctx;
};

static bool nvme_client(void *ctx, const struct nvmf_association *a)
{
	const struct walk *w = ctx;
	if (!a->is_elsewhere && !uuid_is_nil(&a->volume_id))
		w->fn(w->ctx, &(struct node_client){.volume_id = a->volume_id,
						    .volume = a->name,
						    .by = "nvme",
						    .host = a->hostnqn,
						    .from = a->peer,
						    .since_wall_ns = a->since_wall_ns});
	return true;
}

static void nbd_client(void *ctx, const struct nbd_client *c)
{
	const struct walk *w = ctx;
	w->fn(w->ctx, &(struct node_client){.volume_id = c->volume_id,
					    .volume = c->export,
					    .by = "nbd",
					    .host = "",
					    .from = c->peer,
					    .since_wall_ns = c->since_wall_ns});
}

/* It keeps its volume also while the daemon or its pool is away. */
static bool ublk_client(void *ctx, const struct ublk_info *a)
{
	const struct walk *w = ctx;
	char device[32] = "";
	if (a->number != UBLK_NO_NUMBER)
		rt_blk_path(a->number, device);
	w->fn(w->ctx, &(struct node_client){.volume_id = uuid_is_nil(&a->volume_id) ? a->id : a->volume_id,
					    .volume = a->name,
					    .by = a->is_nbd ? "nbd" : "ublk",
					    .host = "",
					    .from = device});
	return true;
}

void node_client_walk(struct node *n, void (*fn)(void *ctx, const struct node_client *c), void *ctx)
{
	struct walk w = {fn, ctx};
	node_nvme_walk(n, NULL, nvme_client, &w);
	if (n->access->nbd)
		nbd_server_walk(n->access->nbd, nbd_client, &w);
	node_ublk_walk(n, ublk_client, &w);
}

void node_refused_hosts_walk(const struct node *n, void (*fn)(void *ctx, const char *hostnqn), void *ctx)
{
	if (n->access->nvmf)
		nvmf_server_refused_walk(n->access->nvmf, fn, ctx);
}

void node_nbd_set(struct node *n, const struct nbd_server *server)
{
	n->access->nbd = server;
}

bool node_nbd_stats(const struct node *n, struct nbd_stats *out)
{
	if (n->access->nbd)
		nbd_server_stats(n->access->nbd, out);
	return n->access->nbd;
}

struct delay_search {
	const struct uuid *volume_id;
	uint64_t longest_ns[DELAY_LIMITS], now_ns;
};

static void delay_note(void *ctx, enum delay_limit limit, const struct uuid *volume_id, uint64_t since_ns)
{
	struct delay_search *s = ctx;
	if (!s->volume_id || uuid_equal(s->volume_id, volume_id))
		s->longest_ns[limit] = u64_max(s->longest_ns[limit], s->now_ns - since_ns);
}

size_t node_delays(const struct node *n, const struct uuid *volume_id, struct node_delay out[NODE_DELAYS_MAX])
{
	static const char *const names[][DELAY_LIMITS] = {{"nvme_requests", "nvme_payload_bytes"},
							  {"nbd_requests", "nbd_payload_bytes"},
							  {[DELAY_PAYLOAD] = "ublk_payload_bytes"}};
	struct delay_search none = {.volume_id = volume_id, .now_ns = rt_now_ns(n->options.rt)},
			    found[] = {none, none, none};
	size_t count = 0;
	if (n->access->nvmf)
		nvmf_server_delays_walk(n->access->nvmf, delay_note, &found[0]);
	if (n->access->nbd)
		nbd_server_delays_walk(n->access->nbd, delay_note, &found[1]);
	if (n->access->ublk)
		ublk_server_delays_walk(n->access->ublk, delay_note, &found[2]);
	for (size_t i = 0; i < ARRAY_COUNT(found); i++) {
		for (enum delay_limit limit = 0; limit < DELAY_LIMITS; limit++) {
			if (found[i].longest_ns[limit])
				out[count++] = (struct node_delay){names[i][limit],
								   rt_wall_ns(n->options.rt) -
									   found[i].longest_ns[limit]};
		}
	}
	return count;
}
