/* admissions.c: see admissions.h. */
#include "control/volume/replicated/parts/admissions.h"

#include "control/context/node_impl.h"

#include <stdio.h>

static constexpr uint64_t ADMISSION_SLOW_NS = NS_PER_S;
static constexpr uint64_t RECONNECT_NS =
	2 * NS_PER_S; /* within which a host that was refused usually tries again */
static constexpr uint64_t RECONNECT_MAX_NS = 15 * NS_PER_S; /* Linux waits 10 s by default */

struct admissions {
	uint32_t waiting;	       /* for the metastore, now */
	uint64_t since_ns, refused_ns; /* 0: the last one was not held up */
	uint64_t unleased_ns;	       /* 0: none has waited */
	char unleased_peer[64];
};

struct admissions *admissions_new()
{
	return mem_zalloc(sizeof(struct admissions));
}

static bool admission_goes_on(const struct replicated *v)
{
	uint64_t memory_ns = node_meta_is_usable(v->node) ? RECONNECT_NS : RECONNECT_MAX_NS;
	return v->admissions->waiting ||
	       (v->admissions->refused_ns &&
		rt_now_ns(v->node->options.rt) < v->admissions->refused_ns + memory_ns);
}

bool admissions_wait(const struct replicated *v)
{
	return admission_goes_on(v) &&
	       (v->admissions->refused_ns ||
		rt_now_ns(v->node->options.rt) >= v->admissions->since_ns + ADMISSION_SLOW_NS);
}

void admission_begin(const struct replicated *v)
{
	if (!admission_goes_on(v))
		v->admissions->refused_ns = 0;
	if (v->admissions->waiting++ == 0)
		v->admissions->since_ns = rt_now_ns(v->node->options.rt);
}

void admission_end(const struct replicated *v, bool is_answered)
{
	struct admissions *a = v->admissions;
	const uint64_t now_ns = rt_now_ns(v->node->options.rt);
	if (!a->waiting) /* the volume has left meanwhile, and come back */
		return;
	a->refused_ns = is_answered ? 0 : now_ns;
	a->since_ns = is_answered ? now_ns : a->since_ns;
	a->waiting--;
}

void admission_refused(const struct replicated *v)
{
	v->admissions->refused_ns = rt_now_ns(v->node->options.rt);
}

void admission_unleased_note(const struct replicated *v, const char *peer)
{
	v->admissions->unleased_ns = rt_now_ns(v->node->options.rt);
	snprintf(v->admissions->unleased_peer, sizeof(v->admissions->unleased_peer), "%s", peer);
}

const char *admission_unleased_peer(const struct replicated *v, uint64_t within_ns)
{
	const struct admissions *a = v->admissions;
	return a->unleased_ns && rt_now_ns(v->node->options.rt) < a->unleased_ns + within_ns
		       ? a->unleased_peer
		       : nullptr;
}
