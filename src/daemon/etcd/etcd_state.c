/* etcd_state.c: see etcd_state.h. */
#include "daemon/etcd/etcd_state.h"

#include <arpa/inet.h>
#include <stdio.h>

bool etcd_address_parse(const char *text, char out[ETCD_ADDRESS_SIZE])
{
	static const uint8_t wildcard[16];
	uint8_t raw[sizeof(wildcard)] = {0};
	const int family = text && strchr(text, ':') ? AF_INET6 : AF_INET;
	return text && inet_pton(family, text, raw) == 1 && memcmp(raw, wildcard, sizeof(raw)) != 0 &&
	       inet_ntop(family, raw, out, ETCD_ADDRESS_SIZE);
}

char *etcd_url(const char *prefix, const char *address, unsigned port, char out[ETCD_URL_SIZE])
{
	snprintf(out, ETCD_URL_SIZE, strchr(address, ':') ? "%s[%s]:%u" : "%s%s:%u", prefix, address, port);
	return out;
}

uint64_t etcd_number(const struct js *object, const char *field)
{
	const char *text = js_text(js_get(object, field));
	return text ? strtoull(text, NULL, 10) : 0;
}

static void number_set(struct js *object, const char *field, uint64_t number)
{
	char text[24];
	snprintf(text, sizeof(text), "%llu", (unsigned long long)number);
	js_set_text(object, field, text);
}

static bool text_take(const struct js *object, const char *field, char *out, size_t size_bytes)
{
	const char *text = js_text(js_get(object, field));
	return text && (size_t)snprintf(out, size_bytes, "%s", text) < size_bytes;
}

static bool ca_take(const struct js *value, struct etcd_ca *out)
{
	return text_take(value, "certificate", out->certificate, sizeof(out->certificate)) &&
	       text_take(value, "key", out->key, sizeof(out->key));
}

int etcd_state_decode(const struct js *value, struct etcd_state *out)
{
	const struct js *members = js_get(value, "members");
	const uint64_t rotation = etcd_number(value, "rotation");
	if (rotation > ROTATION_DROP_OLD || !js_is_array(members) || js_length(members) > ETCD_MEMBERS_MAX)
		return OXE_CORRUPT;
	*out = (struct etcd_state){.generation = etcd_number(value, "generation"),
				   .serial = etcd_number(value, "serial"),
				   .etcd_id = etcd_number(value, "etcd_id"),
				   .etcd_version = (unsigned)etcd_number(value, "etcd_version"),
				   .rotation_steps = etcd_number(value, "rotation_steps"),
				   .rotation = (enum etcd_rotation)rotation,
				   .member_count = js_length(members)};
	bool has_voter = false;
	for (size_t i = 0; i < out->member_count; i++) {
		const struct js *member = js_at(members, i);
		struct etcd_member *m = &out->members[i];
		*m = (struct etcd_member){.id = etcd_number(member, "id"),
					  .since = etcd_number(member, "since"),
					  .is_learner = js_true(js_get(member, "is_learner")),
					  .is_started = js_true(js_get(member, "is_started"))};
		if (!etcd_address_parse(js_text(js_get(member, "address")), m->address))
			return OXE_CORRUPT;
		has_voter |= !m->is_learner;
	}
	if (!has_voter || !ca_take(js_get(value, "ca"), &out->ca) ||
	    !ca_take(js_get(value, "next_ca"), &out->next_ca) ||
	    (js_get(value, "api_ca") && !ca_take(js_get(value, "api_ca"), &out->api_ca)) ||
	    !text_take(value, "secret", out->secret, sizeof(out->secret)) || !*out->secret)
		return OXE_CORRUPT;
	return 0;
}

static struct js *ca_encode(const struct etcd_ca *ca)
{
	struct js *value = js_object();
	js_set_text(value, "certificate", ca->certificate);
	js_set_text(value, "key", ca->key);
	return value;
}

struct js *etcd_state_encode(const struct etcd_state *state)
{
	struct js *value = js_object(), *members = js_array();
	number_set(value, "generation", state->generation);
	number_set(value, "serial", state->serial);
	number_set(value, "etcd_id", state->etcd_id);
	number_set(value, "etcd_version", state->etcd_version);
	number_set(value, "rotation_steps", state->rotation_steps);
	number_set(value, "rotation", state->rotation);
	js_set(value, "ca", ca_encode(&state->ca));
	js_set(value, "next_ca", ca_encode(&state->next_ca));
	if (*state->api_ca.key)
		js_set(value, "api_ca", ca_encode(&state->api_ca));
	js_set_text(value, "secret", state->secret);
	for (const struct etcd_member *m = state->members; m < state->members + state->member_count; m++) {
		struct js *member = js_object();
		js_set_text(member, "address", m->address);
		number_set(member, "id", m->id);
		number_set(member, "since", m->since);
		js_set_bool(member, "is_learner", m->is_learner);
		js_set_bool(member, "is_started", m->is_started);
		js_push(members, member);
	}
	js_set(value, "members", members);
	return value;
}

bool etcd_state_is_newer(const struct etcd_state *a, const struct etcd_state *b)
{
	return a->generation != b->generation ? a->generation > b->generation : a->serial > b->serial;
}

const struct etcd_member *etcd_state_member(const struct etcd_state *state, const char *address)
{
	for (size_t i = 0; i < state->member_count; i++)
		if (strcmp(state->members[i].address, address) == 0)
			return &state->members[i];
	return NULL;
}

size_t etcd_state_voters(const struct etcd_state *state)
{
	size_t count = 0;
	for (size_t i = 0; i < state->member_count; i++)
		count += !state->members[i].is_learner;
	return count;
}

unsigned etcd_version_parse(const char *text)
{
	char *end;
	const unsigned long major = strtoul(text ? text : "", &end, 10);
	const unsigned long minor = *end == '.' ? strtoul(end + 1, NULL, 10) : 100;
	return major && major < 100 && minor < 100 ? (unsigned)(100 * major + minor) : 0;
}

bool etcd_version_fits(unsigned version, unsigned cluster)
{
	return !version ||
	       (cluster ? version == cluster || version == cluster + 1 : version >= ETCD_VERSION_MIN);
}
