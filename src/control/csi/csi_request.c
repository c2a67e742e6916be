/* csi_request.c: see csi_request.h. */
#include "control/csi/csi_request.h"

#include "base/quantity.h"
#include "base/text.h"

#include <stdio.h>

#define SIZE_DEFAULT_BYTES (1 * GiB)
#define BURST_DEFAULT_MS   1000u

/* ---- capabilities ---- */

bool csi_is_block(const Csi__VolumeCapability *how)
{
	return how->access_type_case == CSI__VOLUME_CAPABILITY__ACCESS_TYPE_BLOCK;
}

bool csi_is_shared(const Csi__VolumeCapability *how)
{
	return how->access_mode->mode == CSI__ACCESS_MODE__MODE__MULTI_NODE_READER_ONLY ||
	       how->access_mode->mode == CSI__ACCESS_MODE__MODE__MULTI_NODE_MULTI_WRITER;
}

bool csi_capability_is_whole(struct csi_call *c, const Csi__VolumeCapability *how)
{
	if (!how)
		return csi_fail(c, CSI_INVALID, "a volume capability is required");
	if (how->access_type_case == CSI__VOLUME_CAPABILITY__ACCESS_TYPE__NOT_SET)
		return csi_fail(c, CSI_INVALID, "the volume capability has no access type: mount or block");
	if (!how->access_mode || how->access_mode->mode == CSI__ACCESS_MODE__MODE__UNKNOWN)
		return csi_fail(c, CSI_INVALID, "the volume capability has no access mode");
	return true;
}

static const char *fs_type_objection(struct csi_call *c, const Csi__VolumeCapability *how)
{
	const char *type = csi_is_block(how) ? "" : how->mount->fs_type;
	if (*type && strcmp(type, "ext4") != 0 && strcmp(type, "xfs") != 0)
		return csi_text(c, "the file system type must be ext4 or xfs, not \"%s\"", type);
	return NULL;
}

const char *csi_capability_objection(struct csi_call *c, const Csi__VolumeCapability *how)
{
	switch (how->access_mode->mode) {
	case CSI__ACCESS_MODE__MODE__SINGLE_NODE_WRITER:
	case CSI__ACCESS_MODE__MODE__SINGLE_NODE_READER_ONLY:
	case CSI__ACCESS_MODE__MODE__SINGLE_NODE_SINGLE_WRITER:
	case CSI__ACCESS_MODE__MODE__SINGLE_NODE_MULTI_WRITER:
	case CSI__ACCESS_MODE__MODE__MULTI_NODE_READER_ONLY:
	case CSI__ACCESS_MODE__MODE__MULTI_NODE_MULTI_WRITER:
		return fs_type_objection(c, how);
	default:
		return "this access mode is not supported: use ReadWriteOnce, ReadWriteOncePod, "
		       "ReadOnlyMany or ReadWriteMany";
	}
}

bool csi_capability_check(struct csi_call *c, const Csi__VolumeCapability *how, enum csi_code unsupported)
{
	if (!csi_capability_is_whole(c, how))
		return false;
	const char *objection = csi_capability_objection(c, how);
	return !objection ||
	       csi_fail(c, fs_type_objection(c, how) ? CSI_INVALID : unsupported, "%s", objection);
}

/* ---- maps and topologies ---- */

const char *csi_pair_find(Csi__Pair *const *pairs, size_t count, const char *key)
{
	for (size_t i = 0; i < count; i++)
		if (strcmp(pairs[i]->key, key) == 0)
			return pairs[i]->value;
	return NULL;
}

Csi__Pair **csi_pair_list(struct csi_call *c, const char *key, const char *value)
{
	Csi__Pair **list = csi_memory(c, sizeof(*list));
	list[0] = CSI_NEW(c, pair);
	list[0]->key = csi_text(c, "%s", key);
	list[0]->value = csi_text(c, "%s", value);
	return list;
}

const char *csi_topology_node(const Csi__Topology *topology)
{
	const char *node =
		topology ? csi_pair_find(topology->segments, topology->n_segments, CSI_TOPOLOGY_KEY) : NULL;
	return node && *node ? node : NULL;
}

Csi__Topology *csi_topology_of(struct csi_call *c, const char *node)
{
	Csi__Topology *topology = CSI_NEW(c, topology);
	topology->n_segments = 1;
	topology->segments = csi_pair_list(c, CSI_TOPOLOGY_KEY, node);
	return topology;
}

/* ---- sizes ---- */

bool csi_range_check(struct csi_call *c, const Csi__CapacityRange *range)
{
	if (!range)
		return true;
	if (range->required_bytes < 0 || range->limit_bytes < 0)
		return csi_fail(c, CSI_INVALID, "a capacity must not be negative");
	if (range->limit_bytes && range->required_bytes > range->limit_bytes)
		return csi_fail(c, CSI_OUT_OF_RANGE, "%lld bytes are required, but the limit is %lld",
				(long long)range->required_bytes, (long long)range->limit_bytes);
	return true;
}

uint64_t csi_size_choose(struct csi_call *c, const Csi__CapacityRange *range, uint64_t least_bytes)
{
	if (!csi_range_check(c, range))
		return 0;
	uint64_t required = range ? (uint64_t)range->required_bytes : 0;
	uint64_t limit = range && range->limit_bytes ? (uint64_t)range->limit_bytes : CSI_SIZE_MAX_BYTES;
	limit = u64_min(limit, CSI_SIZE_MAX_BYTES);
	if (!required && !least_bytes)
		required = u64_max(u64_min(limit, SIZE_DEFAULT_BYTES) / CSI_SIZE_UNIT_BYTES, 1) *
			   CSI_SIZE_UNIT_BYTES;
	uint64_t size_bytes = u64_align_up(u64_max(required, least_bytes), CSI_SIZE_UNIT_BYTES);
	if (size_bytes <= limit)
		return size_bytes;
	csi_fail(c, CSI_OUT_OF_RANGE, "the volume needs %llu bytes, but the limit is %llu",
		 (unsigned long long)size_bytes, (unsigned long long)limit);
	return 0;
}

/* ---- StorageClass parameters ---- */

#define SCHEDULE_LABEL "schedule/" /* and a name: puts a volume under that schedule */
#define SEPARATORS     ", \t\r\n"

/* As `oxbow volume create` has them. The last one alone limits nothing. */
static const char *const limit_names[CSI_LIMITS] = {"iops",	   "read_iops",	       "write_iops",
						    "bytes_per_s", "read_bytes_per_s", "write_bytes_per_s",
						    "burst_ms"};
static const enum quantity_kind limit_kinds[CSI_LIMITS] = {QUANTITY_IOPS,    QUANTITY_IOPS, QUANTITY_IOPS,
							   QUANTITY_RATE,    QUANTITY_RATE, QUANTITY_RATE,
							   QUANTITY_DURATION};
enum { BURST = CSI_LIMITS - 1 };

static bool number_parse(struct csi_call *c, const Csi__Pair *p, enum quantity_kind kind, uint64_t *out)
{
	struct quantity q;
	bool is_time = kind == QUANTITY_DURATION;
	struct quantity_form form = {kind, 0, INT64_MAX, NS_PER_MS};
	if (quantity_parse(p->value, form, &q) != 0)
		return csi_fail(c, CSI_INVALID, "parameter %s: %s", p->key, q.message);
	*out = is_time ? (q.value + NS_PER_MS - 1) / NS_PER_MS : q.value;
	return true;
}

static bool truth_parse(struct csi_call *c, const Csi__Pair *p, bool *out)
{
	*out = strcmp(p->value, "true") == 0;
	return *out || strcmp(p->value, "false") == 0 ||
	       csi_fail(c, CSI_INVALID, "parameter \"%s\" must be true or false", p->key);
}

/* In the form that the daemon stores, so that a repeated request finds the volume unchanged. */
static bool word_parse(struct csi_call *c, const Csi__Pair *p, char out[CSI_WORD_SIZE])
{
	if (!text_value_trim(out, CSI_WORD_SIZE, p->value))
		return csi_fail(c, CSI_INVALID, "parameter %s is longer than %d bytes", p->key,
				CSI_WORD_SIZE - 1);
	if (strcmp(p->key, "tags") == 0) {
		struct text list = {0};
		text_list_tidy(&list, out);
		snprintf(out, CSI_WORD_SIZE, "%s", text_get(&list));
		text_free(&list);
	} else {
		text_keyword_tidy(out);
	}
	return true;
}

static bool parameter_parse(struct csi_call *c, const Csi__Pair *p, struct csi_class *class)
{
	assert(p->value); /* protobuf-c gives "" for a missing one */
	if (strcmp(p->key, "replicas") == 0) {
		class->has_replicas = true;
		class->is_automatic = strcmp(p->value, "auto") == 0;
		class->replicas = u64_max(class->replicas, 1);
		return class->is_automatic || number_parse(c, p, QUANTITY_COUNT, &class->replicas);
	}
	if (strcmp(p->key, "min_in_sync") == 0)
		return number_parse(c, p, QUANTITY_COUNT, &class->min_in_sync) &&
		       (class->min_in_sync ||
			csi_fail(c, CSI_INVALID, "parameter \"min_in_sync\" must be 1 or more"));
	if (strcmp(p->key, "quorum") == 0)
		return word_parse(c, p, class->quorum);
	if (strcmp(p->key, "allow_degraded") == 0)
		return truth_parse(c, p, &class->allows_degraded);
	if (strcmp(p->key, "instant_restore") == 0)
		return truth_parse(c, p, &class->restores_instantly);
	if (strcmp(p->key, "restore_luks") == 0)
		return truth_parse(c, p, &class->takes_luks);
	if (strcmp(p->key, "encrypted") == 0) {
		char word[CSI_WORD_SIZE];
		class->has_encryption = true;
		class->encrypts = word_parse(c, p, word) && strcmp(word, "true") == 0;
		return class->encrypts || strcmp(word, "false") == 0 ||
		       csi_fail(c, CSI_INVALID, "parameter \"encrypted\" must be true or false");
	}
	if (strcmp(p->key, "master_key_secret") == 0)
		return (text_value_trim(class->master_key, CSI_WORD_SIZE, p->value) && *class->master_key) ||
		       csi_fail(c, CSI_INVALID,
				"parameter \"master_key_secret\" must be the name of a Secret");
	if (strcmp(p->key, "labels") == 0 || strcmp(p->key, "schedules") == 0) {
		*(strcmp(p->key, "labels") == 0 ? &class->labels : &class->schedules) = p->value;
		return true;
	}
	for (size_t i = 0; i < CSI_LIMITS; i++)
		if (strcmp(p->key, limit_names[i]) == 0)
			return number_parse(c, p, limit_kinds[i], &class->limits[i]);
	char *text = strcmp(p->key, "spread") == 0     ? class->spread
		     : strcmp(p->key, "locality") == 0 ? class->locality
		     : strcmp(p->key, "tags") == 0     ? class->tags
						       : NULL;
	if (text) {
		class->has_policy = true;
		class->has_locality |= text == class->locality;
		return word_parse(c, p, text);
	}
	/* The provisioner leaves some of its own among them. */
	return csi_has_prefix(p->key, "csi.storage.k8s.io/") ||
	       csi_fail(c, CSI_INVALID, "unknown parameter \"%s\": see docs/csi.md", p->key);
}

static struct csi_class class_default(void)
{
	struct csi_class class = {.replicas = 1, .spread = "node", .locality = "none", .tags = ""};
	class.limits[BURST] = BURST_DEFAULT_MS;
	if (csi_settings.has_topology)
		snprintf(class.locality, sizeof(class.locality), "best-effort");
	return class;
}

static bool parameters_parse(struct csi_call *c, Csi__Pair *const *parameters, size_t count,
			     struct csi_class *class)
{
	for (size_t i = 0; i < count; i++)
		if (!parameter_parse(c, parameters[i], class))
			return false;
	if (*class->master_key && class->has_encryption && !class->encrypts)
		return csi_fail(c, CSI_INVALID, "master_key_secret contradicts encrypted: false");
	if (*class->master_key)
		class->encrypts = class->has_encryption = true;
	if (!class->replicas && (class->min_in_sync > 1 || *class->quorum))
		return csi_fail(c, CSI_INVALID, "min_in_sync and quorum require replicas to be 1 or more");
	return class->replicas || !class->has_policy ||
	       csi_fail(c, CSI_INVALID, "spread, locality and tags require replicas to be 1 or more");
}

bool csi_class_parse(struct csi_call *c, Csi__Pair *const *parameters, size_t count, struct csi_class *out)
{
	*out = class_default();
	return parameters_parse(c, parameters, count, out);
}

struct csi_class csi_class_of(const struct js *volume)
{
	struct csi_class class = class_default();
	const struct js *policy = js_get(js_get(volume, "mirror"), "wish"),
			*limits = js_get(volume, "limits");
	class.replicas = csi_number(policy, "replicas");
	class.is_automatic = js_true(js_get(policy, "is_automatic"));
	class.has_locality = true;
	if (class.replicas) {
		snprintf(class.spread, sizeof(class.spread), "%s", csi_field(policy, "spread"));
		snprintf(class.locality, sizeof(class.locality), "%s", csi_field(policy, "locality"));
		snprintf(class.tags, sizeof(class.tags), "%s", csi_field(policy, "tags"));
	}
	for (size_t i = 0; i < CSI_LIMITS; i++)
		if (csi_number(limits, limit_names[i]))
			class.limits[i] = csi_number(limits, limit_names[i]);
	return class;
}

bool csi_class_modify(struct csi_call *c, Csi__Pair *const *parameters, size_t count, struct csi_class *class)
{
	static const char *const fixed[] = {"allow_degraded", "encrypted", "master_key_secret"};
	for (size_t i = 0; i < ARRAY_COUNT(fixed); i++)
		if (csi_pair_find(parameters, count, fixed[i]))
			return csi_fail(
				c, CSI_INVALID,
				"parameter \"%s\" applies only to creation: set it in the StorageClass",
				fixed[i]);
	return parameters_parse(c, parameters, count, class) &&
	       (class->replicas || !csi_pair_find(parameters, count, "replicas") ||
		csi_fail(c, CSI_INVALID, "parameter replicas of a VolumeAttributesClass must be 1 or more"));
}

const char *csi_class_query(struct csi_call *c, const struct csi_class *class, const char *node)
{
	return csi_text(c, "replicas=%llu&spread=%s&locality=%s%s%s%s%s", (unsigned long long)class->replicas,
			csi_escape(c, class->spread), csi_escape(c, class->locality),
			*class->tags ? "&tags=" : "", csi_escape(c, class->tags), node ? "&node=" : "",
			csi_escape(c, node ? node : ""));
}

void csi_class_policy(const struct csi_class *class, struct js *body)
{
	js_set_u64(body, "replicas", class->replicas);
	if (!class->replicas)
		return;
	if (class->is_automatic)
		js_set_bool(body, "automatic_replicas", true);
	js_set_text(body, "spread", class->spread);
	js_set_text(body, "locality", class->locality);
	js_set_text(body, "tags", class->tags);
	if (class->min_in_sync)
		js_set_u64(body, "min_in_sync", class->min_in_sync);
	if (*class->quorum)
		js_set_text(body, "quorum", class->quorum);
}

static bool has_limits(const struct csi_class *class)
{
	for (size_t i = 0; i < BURST; i++)
		if (class->limits[i])
			return true;
	return false;
}

struct js *csi_class_limits(const struct csi_class *class)
{
	struct js *body = has_limits(class) ? js_object() : NULL;
	for (size_t i = 0; body && i < CSI_LIMITS; i++)
		js_set_u64(body, limit_names[i], class->limits[i]);
	return body;
}

static bool schedule_label_remove(void *changes, const char *key, struct js *value)
{
	(void)value;
	if (csi_has_prefix(key, SCHEDULE_LABEL))
		js_set_text(changes, key, NULL);
	return true;
}

static void labels_add(struct csi_call *c, struct js *changes, const char *prefix, const char *list)
{
	char *rest, *copy = csi_text(c, "%s", list ? list : "");
	for (char *key = strtok_r(copy, SEPARATORS, &rest); key; key = strtok_r(NULL, SEPARATORS, &rest)) {
		char *equals = *prefix ? NULL : strchr(key, '=');
		if (equals)
			*equals = '\0';
		if (text_is_utf8(key))
			js_set_text(changes, csi_text(c, "%s%s", prefix, key), equals ? equals + 1 : "");
		else
			csi_fail(c, CSI_INVALID, "parameters labels and schedules must be UTF-8");
	}
}

void csi_class_label(struct csi_call *c, const struct csi_class *class, const struct js *volume)
{
	if (!class->labels && !class->schedules)
		return;
	struct js *body = js_object(), *changes = js_object();
	if (class->schedules)
		js_walk(js_get(volume, "labels"), schedule_label_remove, changes);
	labels_add(c, changes, "", class->labels);
	labels_add(c, changes, SCHEDULE_LABEL, class->schedules);
	js_set(body, "labels", changes);
	csi_ask(c, "PATCH", csi_text(c, "/v1/volumes/%s/labels", csi_field(volume, "id")), body);
}

void csi_class_encryption(const struct csi_class *class, struct js *body)
{
	if (class->has_encryption)
		js_set_bool(body, "encrypted", class->encrypts);
	if (*class->master_key)
		js_set_text(body, "master_key", class->master_key);
}

const char *csi_class_encryption_difference(const struct csi_class *class, const struct js *volume)
{
	const char *master_key = csi_field(js_get(volume, "encryption"), "master_key");
	if (class->has_encryption && class->encrypts != js_true(js_get(volume, "encrypted")))
		return "encrypted";
	return *class->master_key && *master_key && strcmp(class->master_key, master_key) != 0
		       ? "master_key_secret"
		       : NULL;
}

const char *csi_class_difference(const struct csi_class *class, const struct js *volume)
{
	const struct js *policy = js_get(js_get(volume, "mirror"), "wish");
	if (class->has_replicas && !class->is_automatic && csi_number(policy, "replicas") != class->replicas)
		return "replicas";
	if (class->replicas && strcmp(csi_field(policy, "spread"), class->spread) != 0)
		return "spread";
	/* The default depends on the options of the driver that created the volume. */
	if (class->replicas &&
	    (class->has_locality || strcmp(csi_field(policy, "locality"), "strict") == 0) &&
	    strcmp(csi_field(policy, "locality"), class->locality) != 0)
		return "locality";
	if (strcmp(csi_field(policy, "tags"), class->tags) != 0)
		return "tags";
	const struct js *mirror = js_get(volume, "mirror");
	if (class->min_in_sync && u64_max(csi_number(mirror, "min_in_sync"), 1) != class->min_in_sync)
		return "min_in_sync";
	if (*class->quorum && strcmp(csi_field(mirror, "quorum_setting"), class->quorum) != 0)
		return "quorum";
	for (size_t i = 0; i < (has_limits(class) ? CSI_LIMITS : BURST); i++)
		if (csi_number(js_get(volume, "limits"), limit_names[i]) != class->limits[i])
			return limit_names[i];
	return csi_class_encryption_difference(class, volume);
}
