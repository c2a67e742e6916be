/* sites_calls.c: the operator's requests, which are repeated until they are answered, and the orders that they belong to. */
#include "sim/sites/sites_private.h"

#include <stdarg.h>
#include <stdio.h>

constexpr uint64_t PATIENCE_NS = 400 * NS_PER_S; /* after the last fault */
constexpr uint64_t DAMAGE_PATIENCE_NS = 40 * NS_PER_S;
constexpr size_t REQUEST_SIZE = 500;

bool patience_lasts(uint64_t since_ns)
{
	fiber_sleep(u64_min(NS_PER_S / 20 + (now_ns() - since_ns) / 4, 3 * NS_PER_S));
	return now_ns() < u64_max(since_ns, net.faults_end_ns) + PATIENCE_NS;
}

void id_draw(char id[UUID_TEXT_LEN + 1])
{
	const struct uuid drawn = rt_random_uuid(rt_current());
	uuid_format(&drawn, id);
}

void answer_clear(struct answer *a)
{
	js_free(a->json);
	*a = (struct answer){};
}

static bool request_send(const struct site *site, struct answer *a, const char *request)
{
	static const char *const methods[] = {"GET", "POST", "PUT", "PATCH", "DELETE"};
	char words[REQUEST_SIZE];
	snprintf(words, sizeof(words), "%s", request);
	for (char *quote = words; (quote = strchr(quote, '\''));)
		*quote = '"';
	char *path = strchr(words, ' ') + 1, *body = strchr(path, ' ');
	if (body)
		*body++ = '\0';
	const char *method = nullptr; /* it must outlast a call that is given up */
	for (size_t i = 0; i < ARRAY_COUNT(methods); i++)
		if (strncmp(request, methods[i], strlen(methods[i])) == 0)
			method = methods[i];
	const bool changes = request[0] != 'G';
	answer_clear(a);
	if (changes)
		story_tell("site %s: %s", site->name, request);
	for (const uint64_t since_ns = now_ns();;) {
		struct machine *m = &site->machines[world_chance(site->machine_count)];
		char *text;
		if (m->rt) {
			net.report->api_calls++;
			a->status = world_call_end(world_call_begin(m, method, path, body),
						   now_ns() + PATIENCE_NS, &text);
			js_free(a->json);
			a->json = js_load(text, strlen(text));
			free(text);
			if (changes || a->status >= 300)
				story_tell("node %s: %s %s: %d %s", m->name, method, path, a->status,
					   a->status >= 300 ? document_text(a->json, "message") : "");
			if (a->status && (a->status < 502 || a->status > 504))
				break;
			a->is_in_doubt = true;
		}
		if (!patience_lasts(since_ns))
			breach("ends", "site %s keeps answering %s with %d: %s", site->name, request,
			       a->status, document_text(a->json, "message"));
	}
	if (a->status >= 300 && !*document_text(a->json, "message"))
		breach("named", "site %s refuses %s without a reason", site->name, request);
	return a->status < 300;
}

bool ask(const struct site *site, struct answer *a, const char *format, ...)
{
	char request[REQUEST_SIZE];
	va_list args;
	va_start(args, format);
	vsnprintf(request, sizeof(request), format, args);
	va_end(args);
	return request_send(site, a, request);
}

bool job_follow(const struct site *site, const struct volume *v, struct answer *a)
{
	char id[UUID_TEXT_LEN + 1];
	const uint64_t since_ns = now_ns();
	snprintf(id, sizeof(id), "%s", document_text(a->json, "id"));
	while (js_is_null(js_get(a->json, "ended"))) {
		if (v->is_damaged && now_ns() > u64_max(since_ns, net.faults_end_ns) + DAMAGE_PATIENCE_NS)
			break;
		if (!patience_lasts(since_ns))
			breach("ends", "the %s of %s at site %s is still %s: %s",
			       document_text(a->json, "kind"), v->label, site->name,
			       document_text(a->json, "state"), document_text(a->json, "message"));
		/* A node that is cut off from the metastore may not know the job. */
		ask(site, a, "GET /v1/jobs/%s", id);
	}
	const bool is_done = document_is(a->json, "state", "done");
	if (net.spec->tell) {
		char *text = js_print(a->json, false);
		story_tell("site %s: job of %s: %s", site->name, v->label, text);
		free(text);
	}
	if (!is_done && !*document_text(a->json, "message") && !document_is(a->json, "state", "cancelled") &&
	    !js_is_null(js_get(a->json, "ended")))
		breach("named", "the %s of %s at site %s fails without a reason",
		       document_text(a->json, "kind"), v->label, site->name);
	a->is_in_doubt = !is_done;
	return is_done;
}

bool job_ask(const struct site *site, const struct volume *v, struct answer *a, const char *format, ...)
{
	char request[REQUEST_SIZE];
	va_list args;
	va_start(args, format);
	vsnprintf(request, sizeof(request), format, args);
	va_end(args);
	return request_send(site, a, request) && job_follow(site, v, a);
}

bool recovery_ask(const struct order *o, const struct site *site, struct answer *a, const char *members)
{
	char ids[VOLUMES_MAX * (UUID_TEXT_LEN + 3) + 1] = "";
	if (o->route == AS_ALL) {
		const bool is_done = ask(site, a, "POST /v1/recoveries {'all_volumes':true,%s}", members);
		/* A repeat leaves out those that the first attempt has finished. */
		bool lacks_row = false;
		for (size_t i = 0; is_done && a->is_in_doubt && i < o->count; i++)
			lacks_row |= !document_element(js_get(a->json, "volumes"), "id", o->volumes[i]->id);
		if (!lacks_row)
			return is_done;
	}
	for (size_t i = 0; i < o->count; i++)
		snprintf(ids + strlen(ids), sizeof(ids) - strlen(ids), ",'%s'", o->volumes[i]->id);
	const bool is_done = ask(site, a, "POST /v1/recoveries {'volumes':[%s],%s}", ids + 1, members);
	a->is_in_doubt |= o->route == AS_ALL;
	return is_done;
}

const struct js *recovery_row(const struct answer *a, const struct volume *v)
{
	const struct js *rows = js_get(a->json, "volumes");
	/* One that the site cannot find has only the word that it was asked for by. */
	const struct js *row = document_element(rows, "id", v->id) ?: document_element(rows, "name", v->id);
	if (!row)
		breach("selected", "a recovery has no row for %s", v->label);
	return row;
}

/* ---- orders ---- */

struct started_order {
	struct order order;
	bool has_both_sites;
};

static void order_reserve(const struct started_order *s, bool is_reserved)
{
	for (size_t i = 0; i < s->order.count; i++) {
		struct copy *c = copy_at(s->order.volumes[i], s->order.site);
		c->is_ordered = is_reserved;
		if (s->has_both_sites)
			copy_other(c)->is_ordered = is_reserved;
	}
}

static void order_main(void *started)
{
	struct started_order *s = started;
	s->order.run(&s->order);
	order_reserve(s, false);
	net.order_count--;
	free(s);
}

void order_start(void (*run)(struct order *o), enum scope scope, bool needs_both_sites)
{
	struct volume *first = &net.volumes[world_chance(net.volume_count)];
	struct site *site = &net.sites[world_chance(2)];
	if (scope != SOME && copy_at(first, site)->service != OPEN)
		site = site->other;
	enum { ONE, GROUP, ALL } takes = scope == ONE_SERVED ? ONE : world_chance(2) ? ALL : ONE;
	if (takes == ONE && scope != ONE_SERVED && first->grouped_ns != NEVER && world_chance(4))
		takes = GROUP;
	struct started_order s = {{run, site}, needs_both_sites};
	volumes_for_each (v) {
		const struct copy *c = copy_at(v, site);
		if (!v->exists || (scope != SOME && c->service != OPEN) ||
		    (v != first && takes != ALL && (takes != GROUP || v->grouped_ns == NEVER)))
			continue;
		if (c->is_ordered || (needs_both_sites && copy_other(c)->is_ordered))
			return;
		s.order.volumes[s.order.count++] = v;
	}
	if (!s.order.count)
		return;
	order_reserve(&s, true);
	s.order.route = world_chance(2) ? BY_IDS : ONE_BY_ONE;
	net.order_count++;
	net.disturbances++;
	fiber_spawn_big(rt_current(), "order", order_main, memcpy(mem_alloc(sizeof(s)), &s, sizeof(s)));
}

void orders_await()
{
	while (net.order_count)
		fiber_sleep(NS_PER_S / 4);
}
