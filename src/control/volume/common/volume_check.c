/* volume_check.c: the names and sizes that a volume can have. */
#include "control/volume/common/volume_ops.h"

int volume_name_check(const char *name, struct node_why *why)
{
	if (pool_name_check(name) == 0)
		return 0;
	return why_set(why, OXE_INVAL,
		       "\"%.80s\" is not a valid name: use 1 to %u characters from [A-Za-z0-9._-], not "
		       "starting with . or -",
		       name, POOL_NAME_MAX);
}

int volume_size_check(uint64_t size_bytes, struct node_why *why)
{
	if (size_bytes >= VOLUME_SIZE_MIN && size_bytes <= VOLUME_SIZE_MAX &&
	    u64_is_aligned(size_bytes, POOL_BLOCK_BYTES))
		return 0;
	return why_set(why, OXE_INVAL,
		       "%llu is not a valid volume size: it must be a multiple of 4096 bytes, up to 128 TiB",
		       (unsigned long long)size_bytes);
}

int volume_spec_check(const struct volume_spec *spec, struct node_why *why)
{
	int err = volume_name_check(spec->name, why);
	return err ? err : volume_size_check(spec->size_bytes, why);
}

struct request_match revert_request(const char *snapshot, const struct incarnation *found,
				    struct incarnation own)
{
	struct request_match r = REQUEST_EMPTY;
	request_reference(&r, strchr(snapshot, '@') ? strchr(snapshot, '@') + 1 : snapshot, found != NULL);
	if (found)
		request_origin(&r, REQUEST_SOURCE, *found, own);
	return r;
}

int revert_refuse(const char *volume_name, struct node_why *why)
{
	why_set(why, OXE_EXISTS, "this id belongs to a revert of \"%s\" to another snapshot", volume_name);
	why_hint(why, "use a new id");
	return OXE_EXISTS;
}
