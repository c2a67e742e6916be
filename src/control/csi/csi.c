/* csi.c: see csi.h. Which verbs there are, what they have in common, and what the driver says of itself. */
#include "control/csi/csi.h"

#include "base/host_mask.h"
#include "base/prng.h"
#include "control/csi/csi.pb-c.h"

#include <stdarg.h>
#include <stdio.h>

struct csi_settings csi_settings;

/* ---- memory of a call -------------------------------------------------------------------------------------------------------- */

struct piece {
	struct list link;
	struct js *js; /* or, if this is NULL, what follows */
	alignas(16) uint8_t data[];
};

void *csi_memory(struct csi_call *c, size_t size_bytes)
{
	struct piece *piece = mem_zalloc(sizeof(*piece) + size_bytes);
	list_add_tail(&c->memory, &piece->link);
	return piece->data;
}

void *csi_message(struct csi_call *c, const ProtobufCMessageDescriptor *type)
{
	ProtobufCMessage *message = csi_memory(c, type->sizeof_message);
	protobuf_c_message_init(type, message);
	return message;
}

static struct js *js_keep(struct csi_call *c, struct js *js)
{
	struct piece *piece = mem_zalloc(sizeof(*piece));
	piece->js = js;
	list_add_tail(&c->memory, &piece->link);
	return js;
}

char *csi_text(struct csi_call *c, const char *format, ...)
{
	va_list args;
	va_start(args, format);
	int len = vsnprintf(NULL, 0, format, args);
	va_end(args);
	char *text = csi_memory(c, (size_t)len + 1);
	va_start(args, format);
	vsnprintf(text, (size_t)len + 1, format, args);
	va_end(args);
	return text;
}

const struct list *csi_memory_mark(const struct csi_call *c)
{
	return c->memory.prev;
}

void csi_memory_release(struct csi_call *c, const struct list *mark)
{
	for (struct list *link = mark->next, *next; link != &c->memory; link = next) {
		struct piece *piece = container_of(link, struct piece, link);
		next = link->next;
		list_del(link);
		js_free(piece->js);
		free(piece);
	}
}

void csi_call_free(struct csi_call *c)
{
	csi_memory_release(c, &c->memory);
}

bool csi_fail(struct csi_call *c, enum csi_code code, const char *format, ...)
{
	va_list args;
	if (c->code)
		return false;
	c->code = code;
	va_start(args, format);
	vsnprintf(c->message, sizeof(c->message), format, args);
	va_end(args);
	host_mask(c->message, strlen(c->message)); /* it becomes an event of Kubernetes */
	return false;
}

struct csi_failure csi_cleanup_begin(struct csi_call *c)
{
	const struct csi_failure failure = {c->code, csi_text(c, "%s", c->code ? c->message : "")};
	c->code = CSI_OK;
	return failure;
}

void csi_cleanup_end(struct csi_call *c, struct csi_failure failure)
{
	if (!failure.code)
		return;
	c->has_leftovers |= c->code != CSI_OK;
	const char *also = c->code ? csi_text(c, " (cleaning up failed too: %s)", c->message) : "";
	c->code = CSI_OK;
	csi_fail(c, failure.code, "%s%s", failure.message, also);
}

/* ---- the daemon -------------------------------------------------------------------------------------------------------------- */

#define SWAP_TRIES 16u

static enum csi_code code_of(int status, const char *error)
{
	if (strcmp(error, "DIFFERS") == 0) /* somebody else was faster */
		return CSI_UNAVAILABLE;
	if (status == 409)
		return strcmp(error, "EXISTS") == 0 ? CSI_EXISTS : CSI_PRECONDITION;
	return status == 0 || status == 503 ? CSI_UNAVAILABLE
	       : status == 400		    ? CSI_INVALID
	       : status == 404		    ? CSI_NOT_FOUND
	       : status == 507		    ? CSI_NO_ROOM
					    : CSI_INTERNAL;
}

static const char *text_or(const struct js *answer, const char *key, const char *otherwise)
{
	const char *text = js_text(js_get(answer, key));
	return text && *text ? text : otherwise;
}

static const struct js *ask(struct csi_call *c, const char *method, const char *target, struct js *body,
			    int *status)
{
	struct js *answer = NULL;
	if (c->code) {
		js_free(body);
		return NULL;
	}
	/* A compare-and-swap that lost, mostly to the manager, has changed nothing. */
	for (unsigned i = 0; i == 0 || (i < SWAP_TRIES && strcmp(csi_field(answer, "error"), "DIFFERS") == 0);
	     i++) {
		js_free(answer);
		answer = NULL;
		*status = c->outside->ask(c->outside->ctx, method, target, body, &answer);
	}
	js_free(body);
	c->has_changed |= *status / 100 == 2 && strcmp(method, "GET") != 0;
	return js_keep(c, answer ? answer : js_object());
}

static const struct js *asked(struct csi_call *c, int status, const struct js *answer)
{
	const char *hint = text_or(answer, "hint", "");
	if (!c->code && js_true(js_get(answer, "lacks_records")))
		csi_fail(c, CSI_UNAVAILABLE, "oxbowd has not read the metastore yet; see 'oxbow ready'");
	if (c->code || status / 100 == 2)
		return c->code ? NULL : answer;
	/* The daemon's hint names options, and a claim has none. */
	if (strcmp(csi_field(answer, "reason"), "BackupNeedsMasterKey") == 0)
		hint = "the backup is of an encrypted volume; use a StorageClass with master_key_secret, or "
		       "with encrypted: \"false\"";
	csi_fail(c, code_of(status, text_or(answer, "error", "")), "%s%s%s",
		 text_or(answer, "message",
			 status ? "oxbowd returned no error message" : "oxbowd is unreachable"),
		 *hint ? "; " : "", hint);
	return NULL;
}

const struct js *csi_ask(struct csi_call *c, const char *method, const char *target, struct js *body)
{
	int status = 0;
	const struct js *answer = ask(c, method, target, body, &status);
	return asked(c, status, answer);
}

void csi_discard(struct csi_call *c, const char *method, const char *target, struct js *body, int tolerated)
{
	int status = 0;
	const struct js *answer = ask(c, method, target, body ? js_copy(body) : NULL, &status);
	if (strcmp(csi_field(answer, "reason"), "TrashFull") == 0) {
		csi_ask_or(c, method, csi_text(c, "%s?purge=true", target), body, tolerated);
		return;
	}
	js_free(body);
	if (status != tolerated)
		asked(c, status, answer);
}

const struct js *csi_ask_or(struct csi_call *c, const char *method, const char *target, struct js *body,
			    int tolerated)
{
	int status = 0;
	const struct js *answer = ask(c, method, target, body, &status);
	if (c->deletes && status == 404 && strcmp(csi_field(answer, "reason"), "MetastoreAway") == 0)
		status = 503;
	/* Callers take a conflict for an id that is taken, and try others. */
	return status == tolerated && strcmp(csi_field(answer, "error"), "NOKEY") != 0
		       ? NULL
		       : asked(c, status, answer);
}

const struct js *csi_find(struct csi_call *c, const char *target)
{
	return csi_ask_or(c, "GET", target, NULL, 404);
}

const struct js *csi_parse(struct csi_call *c, const char *text)
{
	return text ? js_keep(c, js_load(text, strlen(text))) : NULL;
}

const char *csi_field(const struct js *object, const char *key)
{
	return text_or(object, key, "");
}

uint64_t csi_number(const struct js *object, const char *key)
{
	uint64_t number = 0;
	return js_u64(js_get(object, key), &number) ? number : 0;
}

bool csi_volume_is_visible(const struct js *volume)
{
	const char *name = csi_field(volume, "name");
	return !csi_has_prefix(name, CSI_DELETED) && !csi_has_prefix(name, CSI_UNFINISHED) &&
	       strcmp(csi_field(js_get(volume, "mirror"), "state"), "deleting") != 0;
}

const struct js *csi_volume(struct csi_call *c, const char *volume_id)
{
	struct uuid id;
	const struct js *volume = uuid_parse(volume_id, &id) == 0
					  ? csi_find(c, csi_text(c, "/v1/volumes/%s", volume_id))
					  : NULL;
	/* This node may not have heard yet that another one has finished it. */
	if (csi_has_prefix(csi_field(volume, "name"), CSI_UNFINISHED))
		volume = csi_find(c, csi_text(c, "/v1/volumes/%s?home=true", volume_id));
	if (volume && csi_volume_is_visible(volume))
		return volume;
	csi_fail(c, CSI_NOT_FOUND, "volume %s does not exist", volume_id);
	return NULL;
}

/* ---- programs ---------------------------------------------------------------------------------------------------------------- */

int csi_try(struct csi_call *c, const char *const *words, const char **output)
{
	return csi_try_with_input(c, words, NULL, output);
}

int csi_try_with_input(struct csi_call *c, const char *const *words, const char *input, const char **output)
{
	char *text = NULL;
	if (c->code)
		return -1;
	int status = c->outside->run(c->outside->ctx, words, input, &text);
	size_t len = text ? strlen(text) : 0;
	while (len > 0 && text[len - 1] == '\n')
		text[--len] = '\0';
	*output = csi_text(c, "%s", text ? text : "");
	free(text);
	return status;
}

const char *csi_run(struct csi_call *c, const char *const *words)
{
	const char *output = "";
	int status = csi_try(c, words, &output);
	if (status)
		csi_fail(c, CSI_INTERNAL, "%s exited with status %d: %s", words[0], status, output);
	return c->code ? NULL : output;
}

/* ---- names ------------------------------------------------------------------------------------------------------------------- */

#define NAME_MAX_BYTES 480u /* the specification asks for 128; csi_id_of reads no more than this */

bool csi_has_prefix(const char *text, const char *prefix)
{
	return strncmp(text, prefix, strlen(prefix)) == 0;
}

bool csi_name_check(struct csi_call *c, const char *name)
{
	if (!*name || strlen(name) > NAME_MAX_BYTES)
		return csi_fail(c, CSI_INVALID, "a name of 1 to %u bytes is required", NAME_MAX_BYTES);
	for (const uint8_t *at = (const uint8_t *)name; *at; at++) {
		bool is_c1 = at[0] == 0xc2 && at[1] >= 0x80 && at[1] <= 0x9f;
		if (is_c1 || *at == 0x7f || (*at < ' ' && !strchr("\t\n\r", *at)))
			return csi_fail(c, CSI_INVALID, "the name contains a control character");
	}
	return true;
}

const char *csi_escape(struct csi_call *c, const char *text)
{
	char *out = csi_memory(c, 3 * strlen(text) + 1), *at = out;
	for (const uint8_t *byte = (const uint8_t *)text; *byte; byte++) {
		*at++ = '%';
		*at++ = "0123456789ABCDEF"[*byte / 16];
		*at++ = "0123456789ABCDEF"[*byte % 16];
	}
	return out;
}

char *csi_uuid_text(struct csi_call *c, const struct uuid *id)
{
	return uuid_format(id, csi_memory(c, UUID_TEXT_LEN + 1));
}

const char *csi_uuid_canonical(struct csi_call *c, const char *text)
{
	struct uuid id;
	return uuid_parse(text, &id) == 0 ? csi_uuid_text(c, &id) : NULL;
}

struct uuid csi_id_variant(struct uuid id, unsigned variant)
{
	id.b[sizeof(id.b) - 1] ^= (uint8_t)variant;
	return id;
}

struct uuid csi_id_of(const char *kind, const char *name)
{
	char text[2][512];
	uint64_t halves[2];
	for (unsigned i = 0; i < 2; i++) {
		int len = snprintf(text[i], sizeof(text[i]), "%u %s %s", i, kind, name);
		halves[i] = hash_bytes(text[i], u64_min((size_t)len, sizeof(text[i]) - 1));
	}
	return uuid_from_random((uint8_t *)halves);
}

const char *csi_name_of(struct csi_call *c, const char *name, const struct uuid *id)
{
	static const char letters[] = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789_";
	char text[UUID_TEXT_LEN + 1];
	size_t len = strlen(name);
	bool is_fine = len && len <= 63 && strspn(name, letters) > 0;
	for (size_t i = 0; i < len; i++)
		is_fine &= strchr(letters, name[i]) || name[i] == '.' || name[i] == '-';
	static const char *const reserved[] = {CSI_UNFINISHED, CSI_DELETED, CSI_CLONING, CSI_FORMATTING};
	for (size_t i = 0; i < ARRAY_COUNT(reserved); i++)
		is_fine &= !csi_has_prefix(name, reserved[i]);
	is_fine &= !csi_uuid_canonical(c, name); /* it would be looked up as an id */
	return is_fine ? csi_text(c, "%s", name) : csi_text(c, "csi-%s", uuid_format(id, text));
}

/* ---- what the driver says of itself -------------------------------------------------------------------------------------------- */

CSI_VERB(plugin_info)
{
	(void)in;
	Csi__GetPluginInfoResponse *r = out;
	r->name = csi_text(c, CSI_DRIVER_NAME);
	r->vendor_version = csi_text(c, OXBOW_VERSION);
}

CSI_VERB(plugin_capabilities)
{
	(void)in;
	static const Csi__PluginCapability__Service__Type services[] = {
		CSI__PLUGIN_CAPABILITY__SERVICE__TYPE__CONTROLLER_SERVICE,
		CSI__PLUGIN_CAPABILITY__SERVICE__TYPE__GROUP_CONTROLLER_SERVICE,
		CSI__PLUGIN_CAPABILITY__SERVICE__TYPE__SNAPSHOT_METADATA_SERVICE,
		CSI__PLUGIN_CAPABILITY__SERVICE__TYPE__VOLUME_ACCESSIBILITY_CONSTRAINTS, /* must be last */
	};
	/* A provisioner that hears of topology stops working until every kubelet has registered the driver again, so it takes an option. */
	const size_t count = ARRAY_COUNT(services) - !csi_settings.has_topology;
	Csi__GetPluginCapabilitiesResponse *r = out;
	r->n_capabilities = count + 1;
	r->capabilities = csi_memory(c, (count + 1) * sizeof(*r->capabilities));
	for (size_t i = 0; i < count; i++) {
		Csi__PluginCapability *can = r->capabilities[i] = CSI_NEW(c, plugin_capability);
		can->type_case = CSI__PLUGIN_CAPABILITY__TYPE_SERVICE;
		can->service = CSI_NEW(c, plugin_capability__service);
		can->service->type = services[i];
	}
	Csi__PluginCapability *can = r->capabilities[count] = CSI_NEW(c, plugin_capability);
	can->type_case = CSI__PLUGIN_CAPABILITY__TYPE_VOLUME_EXPANSION;
	can->volume_expansion = CSI_NEW(c, plugin_capability__volume_expansion);
	can->volume_expansion->type = CSI__PLUGIN_CAPABILITY__VOLUME_EXPANSION__TYPE__ONLINE;
}

bool csi_daemon_is_usable(int status, const struct js *readiness)
{
	static const char *const obstacles[] = {"Starting",	   "Recovering",  "MetastoreAway",
						"MetastoreTooNew", "NodeIdInUse", "OlderNodeRunning"};
	const struct js *reasons = js_get(readiness, "reasons");
	for (size_t i = 0; i < ARRAY_COUNT(obstacles); i++)
		if (csi_element(reasons, "reason", obstacles[i]))
			return false;
	return status == 200 || (status == 503 && js_length(reasons));
}

CSI_VERB(probe)
{
	(void)in;
	Csi__ProbeResponse *r = out;
	int status = 0;
	const struct js *readiness = ask(c, "GET", "/v1/ready", NULL, &status);
	r->ready = CSI_NEW(c, flag);
	r->ready->value = csi_daemon_is_usable(status, readiness);
}

/* The enumerations of ControllerServiceCapability and NodeServiceCapability. */
enum {
	CREATE_DELETE_VOLUME = 1,
	PUBLISH_UNPUBLISH_VOLUME = 2,
	LIST_VOLUMES = 3,
	GET_CAPACITY = 4,
	CREATE_DELETE_SNAPSHOT = 5,
	LIST_SNAPSHOTS = 6,
	CLONE_VOLUME = 7,
	PUBLISH_READONLY = 8,
	EXPAND_VOLUME = 9,
	LIST_VOLUMES_PUBLISHED_NODES = 10,
	VOLUME_CONDITION = 11,
	GET_VOLUME = 12,
	SINGLE_NODE_MULTI_WRITER = 13,
	MODIFY_VOLUME = 14,
	GET_SNAPSHOT = 15,
};
enum {
	STAGE_UNSTAGE_VOLUME = 1,
	GET_VOLUME_STATS = 2,
	NODE_EXPAND_VOLUME = 3,
	NODE_VOLUME_CONDITION = 4,
	NODE_SINGLE_NODE_MULTI_WRITER = 5
};

static void abilities_tell(struct csi_call *c, Csi__GetCapabilitiesResponse *r, const int *types,
			   size_t count)
{
	Csi__Ability *can = csi_memory(c, count * sizeof(*can));
	Csi__Ability__Rpc *rpc = csi_memory(c, count * sizeof(*rpc));
	r->n_capabilities = count;
	r->capabilities = csi_memory(c, count * sizeof(*r->capabilities));
	for (size_t i = 0; i < count; i++) {
		csi__ability__init(&can[i]);
		csi__ability__rpc__init(&rpc[i]);
		rpc[i].type = types[i];
		can[i].type_case = CSI__ABILITY__TYPE_RPC;
		can[i].rpc = &rpc[i];
		r->capabilities[i] = &can[i];
	}
}

CSI_VERB(controller_capabilities)
{
	static const int types[] = {CREATE_DELETE_VOLUME,
				    PUBLISH_UNPUBLISH_VOLUME,
				    LIST_VOLUMES,
				    GET_CAPACITY,
				    CREATE_DELETE_SNAPSHOT,
				    LIST_SNAPSHOTS,
				    CLONE_VOLUME,
				    PUBLISH_READONLY,
				    EXPAND_VOLUME,
				    LIST_VOLUMES_PUBLISHED_NODES,
				    VOLUME_CONDITION,
				    GET_VOLUME,
				    SINGLE_NODE_MULTI_WRITER,
				    MODIFY_VOLUME,
				    GET_SNAPSHOT};
	(void)in;
	abilities_tell(c, out, types, ARRAY_COUNT(types));
}

CSI_VERB(group_capabilities)
{
	static const int types[] = {1}; /* CREATE_DELETE_GET_VOLUME_GROUP_SNAPSHOT */
	(void)in;
	abilities_tell(c, out, types, ARRAY_COUNT(types));
}

CSI_VERB(node_capabilities)
{
	static const int types[] = {STAGE_UNSTAGE_VOLUME, GET_VOLUME_STATS, NODE_EXPAND_VOLUME,
				    NODE_VOLUME_CONDITION, NODE_SINGLE_NODE_MULTI_WRITER};
	(void)in;
	abilities_tell(c, out, types, ARRAY_COUNT(types));
}

/* ---- which verbs there are ----------------------------------------------------------------------------------------------------- */

static const struct csi_verb verbs[] = {
#define VERB(service, name, question, answer, fn, of_volume)                                                 \
	{                                                                                                    \
		"/csi.v1." service "/" name, &csi__##question##__descriptor, &csi__##answer##__descriptor,   \
			csi_##fn, of_volume                                                                  \
	}
	VERB("Identity", "GetPluginInfo", nothing, get_plugin_info_response, plugin_info, false),
	VERB("Identity", "GetPluginCapabilities", nothing, get_plugin_capabilities_response,
	     plugin_capabilities, false),
	VERB("Identity", "Probe", nothing, probe_response, probe, false),
	VERB("Controller", "ControllerGetCapabilities", nothing, get_capabilities_response,
	     controller_capabilities, false),
	VERB("Controller", "CreateVolume", create_volume_request, create_volume_response, create_volume,
	     true),
	VERB("Controller", "DeleteVolume", delete_volume_request, nothing, delete_volume, true),
	VERB("Controller", "ValidateVolumeCapabilities", validate_volume_capabilities_request,
	     validate_volume_capabilities_response, validate_capabilities, false),
	VERB("Controller", "CreateSnapshot", create_snapshot_request, create_snapshot_response,
	     create_snapshot, true),
	VERB("Controller", "DeleteSnapshot", delete_snapshot_request, nothing, delete_snapshot, true),
	VERB("Controller", "ControllerExpandVolume", controller_expand_volume_request,
	     controller_expand_volume_response, controller_expand, true),
	VERB("Node", "NodeGetInfo", nothing, node_get_info_response, node_info, false),
	VERB("Node", "NodeGetCapabilities", nothing, get_capabilities_response, node_capabilities, false),
	VERB("Node", "NodeStageVolume", node_stage_volume_request, nothing, node_stage, true),
	VERB("Node", "NodeUnstageVolume", node_unstage_volume_request, nothing, node_unstage, true),
	VERB("Node", "NodePublishVolume", node_publish_volume_request, nothing, node_publish, true),
	VERB("Node", "NodeUnpublishVolume", node_unpublish_volume_request, nothing, node_unpublish, true),
	VERB("Node", "NodeGetVolumeStats", node_get_volume_stats_request, node_get_volume_stats_response,
	     node_stats, false),
	VERB("Node", "NodeExpandVolume", node_expand_volume_request, node_expand_volume_response, node_expand,
	     true),
	VERB("Controller", "ControllerPublishVolume", controller_publish_volume_request,
	     controller_publish_volume_response, controller_publish, true),
	VERB("Controller", "ControllerUnpublishVolume", controller_unpublish_volume_request, nothing,
	     controller_unpublish, true),
	VERB("Controller", "ControllerModifyVolume", controller_modify_volume_request, nothing,
	     controller_modify, true),
	VERB("Controller", "ListVolumes", list_volumes_request, list_volumes_response, list_volumes, false),
	VERB("Controller", "ControllerGetVolume", controller_get_volume_request,
	     controller_get_volume_response, get_volume, false),
	VERB("Controller", "ListSnapshots", list_snapshots_request, list_snapshots_response, list_snapshots,
	     false),
	VERB("Controller", "GetSnapshot", get_snapshot_request, get_snapshot_response, get_snapshot, false),
	VERB("Controller", "GetCapacity", get_capacity_request, get_capacity_response, get_capacity, false),
	VERB("GroupController", "GroupControllerGetCapabilities", nothing, get_capabilities_response,
	     group_capabilities, false),
	VERB("GroupController", "CreateVolumeGroupSnapshot", create_volume_group_snapshot_request,
	     create_volume_group_snapshot_response, create_group_snapshot, true),
	VERB("GroupController", "GetVolumeGroupSnapshot", get_volume_group_snapshot_request,
	     get_volume_group_snapshot_response, get_group_snapshot, false),
	VERB("GroupController", "DeleteVolumeGroupSnapshot", delete_volume_group_snapshot_request, nothing,
	     delete_group_snapshot, true),
	VERB("SnapshotMetadata", "GetMetadataAllocated", get_metadata_allocated_request,
	     get_metadata_response, metadata_allocated, false),
	VERB("SnapshotMetadata", "GetMetadataDelta", get_metadata_delta_request, get_metadata_response,
	     metadata_delta, false),
};

const struct csi_verb *csi_verb_at(size_t index)
{
	return index < ARRAY_COUNT(verbs) ? &verbs[index] : NULL;
}

const struct csi_verb *csi_verb_find(const char *path)
{
	const struct csi_verb *verb;
	for (size_t i = 0; (verb = csi_verb_at(i)) && strcmp(verb->path, path) != 0; i++)
		continue;
	return verb;
}

void csi_call_run(struct csi_call *c, const struct csi_verb *verb, const void *in, void *out)
{
	list_init(&c->memory);
	c->code = CSI_OK;
	c->has_changed = c->has_leftovers = false;
	verb->run(c, in, out);
	c->code = csi_code_for_caller(c, verb);
}
