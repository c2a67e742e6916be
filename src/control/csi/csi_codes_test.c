/* csi_codes_test.c: the codes of refusals that a real daemon seldom gives. tests/kubernetes/csi_leftovers_test.py has the others. */
#include "base/test.h"
#include "control/csi/csi.h"
#include "control/csi/csi.pb-c.h"

#define ID "6b2b5d05-3a7c-4a39-9c5f-0f2b6a0b7f11"

/* The daemon has the volume ID, and carries out every write but those whose target ends in one of these. */
struct refusals {
	const char *ending;
	int status;
	bool keeps_what_it_made;
	bool lacks_metastore; /* and so the volume */
	bool has_made;
};

static int daemon_ask(void *ctx, const char *method, const char *target, const struct js *body,
		      struct js **answer)
{
	static const char volume[] =
		"{\"id\": \"" ID
		"\", \"name\": \"v\", \"size_bytes\": 4096, \"mirror\": {\"wish\": {\"replicas\": 1}}}";
	struct refusals *r = ctx;
	const size_t len = strlen(target), ending_len = strlen(r->ending);
	(void)body;
	*answer = js_load(volume, strlen(volume));
	if (strcmp(target, "/v1/nodes") == 0)
		return 200;
	if (r->lacks_metastore) {
		js_set_text(*answer, "reason", "MetastoreAway");
		return 404;
	}
	if (strcmp(method, "GET") == 0)
		return strcmp(target, "/v1/volumes/" ID) == 0 ? 200 : 404;
	if (strcmp(method, "DELETE") == 0)
		return r->has_made && r->keeps_what_it_made ? 409 : 204;
	r->has_made = true;
	return len >= ending_len && strcmp(target + len - ending_len, r->ending) == 0 ? r->status : 200;
}

static enum csi_code code_of(const char *path, const void *in, struct refusals r)
{
	const struct csi_verb *verb = csi_verb_find(path);
	const struct csi_outside outside = {.ask = daemon_ask, .ctx = &r};
	struct csi_call c = {.outside = &outside};
	ProtobufCMessage *out = mem_zalloc(verb->out->sizeof_message);
	protobuf_c_message_init(verb->out, out);
	csi_call_run(&c, verb, in, out);
	csi_call_free(&c);
	free(out);
	return c.code;
}

static Csi__Pair pair_of(const char *key, const char *value)
{
	Csi__Pair pair = CSI__PAIR__INIT;
	pair.key = (char *)key;
	pair.value = (char *)value;
	return pair;
}

TEST(an_expansion_is_in_progress_only_while_its_outcome_is_unknown)
{
	static const char path[] = "/csi.v1.Controller/ControllerExpandVolume";
	Csi__ControllerExpandVolumeRequest q = CSI__CONTROLLER_EXPAND_VOLUME_REQUEST__INIT;
	Csi__CapacityRange range = CSI__CAPACITY_RANGE__INIT;
	range.required_bytes = 8192;
	q.volume_id = (char *)ID;
	q.capacity_range = &range;
	CHECK(code_of(path, &q, (struct refusals){ID, 200}) == CSI_OK);
	CHECK(code_of(path, &q, (struct refusals){ID, 507}) == CSI_OUT_OF_RANGE);
	CHECK(code_of(path, &q, (struct refusals){ID, 409}) == CSI_INTERNAL);
	CHECK(code_of(path, &q, (struct refusals){ID, 503}) == CSI_UNAVAILABLE);
	CHECK(code_of(path, &q, (struct refusals){ID, 0}) == CSI_UNAVAILABLE);
}

TEST(a_class_is_infeasible_only_if_nothing_of_it_was_applied)
{
	static const char path[] = "/csi.v1.Controller/ControllerModifyVolume";
	Csi__ControllerModifyVolumeRequest q = CSI__CONTROLLER_MODIFY_VOLUME_REQUEST__INIT;
	Csi__Pair replicas = pair_of("replicas", "2"), iops = pair_of("iops", "900"),
		  *both[] = {&replicas, &iops};
	q.volume_id = (char *)ID;
	q.mutable_parameters = both;
	q.n_mutable_parameters = 2;
	CHECK(code_of(path, &q, (struct refusals){"/wish", 507}) == CSI_INVALID);
	CHECK(code_of(path, &q, (struct refusals){"/limits", 507}) == CSI_INTERNAL);
	CHECK(code_of(path, &q, (struct refusals){"/limits", 400}) == CSI_INTERNAL);
}

TEST(a_creation_fails_for_good_only_if_it_leaves_nothing)
{
	static const char path[] = "/csi.v1.Controller/CreateVolume";
	Csi__CreateVolumeRequest q = CSI__CREATE_VOLUME_REQUEST__INIT;
	Csi__VolumeCapability how = CSI__VOLUME_CAPABILITY__INIT, *hows = &how;
	Csi__AccessMode mode = CSI__ACCESS_MODE__INIT;
	Csi__Pair iops = pair_of("iops", "900"), *parameters = &iops;
	mode.mode = CSI__ACCESS_MODE__MODE__SINGLE_NODE_WRITER;
	how.access_mode = &mode;
	how.access_type_case = CSI__VOLUME_CAPABILITY__ACCESS_TYPE_BLOCK;
	q.name = (char *)"pvc-1";
	q.volume_capabilities = &hows;
	q.parameters = &parameters;
	q.n_volume_capabilities = q.n_parameters = 1;
	CHECK(code_of(path, &q, (struct refusals){"/limits", 507}) == CSI_NO_ROOM);
	CHECK(code_of(path, &q, (struct refusals){"/limits", 507, .keeps_what_it_made = true}) ==
	      CSI_UNAVAILABLE);
}

TEST(a_deletion_is_not_done_while_the_daemon_cannot_tell_whether_its_volume_exists)
{
	static const char volume_path[] = "/csi.v1.Controller/DeleteVolume",
			  snapshot_path[] = "/csi.v1.Controller/DeleteSnapshot";
	const struct refusals sure = {""}, unsure = {"", .lacks_metastore = true};
	Csi__DeleteVolumeRequest volume = CSI__DELETE_VOLUME_REQUEST__INIT;
	Csi__DeleteSnapshotRequest snapshot = CSI__DELETE_SNAPSHOT_REQUEST__INIT;
	volume.volume_id = (char *)ID;
	snapshot.snapshot_id = (char *)ID "@" ID;
	CHECK(code_of(volume_path, &volume, sure) == CSI_OK);
	CHECK(code_of(volume_path, &volume, unsure) == CSI_UNAVAILABLE);
	CHECK(code_of(snapshot_path, &snapshot, sure) == CSI_OK);
	CHECK(code_of(snapshot_path, &snapshot, unsure) == CSI_UNAVAILABLE);
}
