/* lease_user.c: see lease_user.h. */
#include "control/record/lease_user.h"

#include "control/record/document.h"

struct js *lease_user_encode(const struct lease_user *u)
{
	struct js *o = js_object();
	js_set_uuid(o, "volume", &u->volume_id);
	js_set_uuid(o, "token", &u->token);
	js_set_u64(o, "name_hash", u->name_hash);
	js_set_u64(o, "volume_stamp", u->volume_stamp);
	if (u->has_content) {
		js_set_uuid(o, "revert_id", &u->content.revert_id);
		js_set_u64(o, "replaced_wall_ns", u->content.replaced_ns);
	}
	js_set_uuid(o, "boot", &u->boot_id);
	js_set_u64(o, "pid", u->pid);
	js_set_u64(o, "started", u->started);
	return o;
}

int lease_user_decode(const struct js *object, struct lease_user *out)
{
	const uint64_t pid = document_u64(object, "pid");
	*out = (struct lease_user){.volume_id = document_uuid(object, "volume"),
				   .token = document_uuid(object, "token"),
				   .name_hash = (uint32_t)document_u64(object, "name_hash"),
				   .volume_stamp = (uint32_t)document_u64(object, "volume_stamp"),
				   .has_content = js_get(object, "replaced_wall_ns") != NULL,
				   .content = {.revert_id = document_uuid(object, "revert_id"),
					       .replaced_ns = document_u64(object, "replaced_wall_ns")},
				   .boot_id = document_uuid(object, "boot"),
				   .pid = (uint32_t)pid,
				   .started = document_u64(object, "started")};
	return uuid_is_nil(&out->token) || pid == 0 || pid > UINT32_MAX ? OXE_CORRUPT : 0;
}
