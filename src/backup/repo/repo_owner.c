/*
 * repo_owner.c: creating a log record on a server that overwrites whatever it is sent.
 *
 * A lock that is held during a request would not do: the request may take effect at any later time, and its sender may have died or been
 * deposed. So the lock does not choose a writer, it chooses bytes, and anybody may then send them, any number of times:
 *
 *     B10   all requests that ever create one log record carry the same bytes
 *
 * This holds because a claim is made only for a record that was absent after the previous claim had been carried out, and only in place of that
 * claim. So no record is claimed twice. A claim whose writer has gone is like a create that is late, which the log allows for anyway.
 */
#include "backup/repo/repo_owner.h"

#include "backup/repo/repo_impl.h"
#include "base/log.h"

#include <inttypes.h>
#include <stdio.h>

struct uuid repo_owner(const struct target *target)
{
	return target->format == TARGET_OXBOW ? container_of(target, struct repo, target)->owner_id
					      : (struct uuid){0};
}

void repo_lock_set(struct target *target, const struct repo_lock *lock)
{
	assert(!uuid_is_nil(&lock->owner_id));
	if (target->format == TARGET_OXBOW)
		container_of(target, struct repo, target)->lock = lock;
}

int repo_owner_check(const struct target *target, struct objects_why *why)
{
	const struct uuid owner_id = repo_owner(target);
	if (uuid_is_nil(&owner_id))
		return 0;
	const struct repo_lock *lock = container_of(target, struct repo, target)->lock;
	if (lock && uuid_equal(&lock->owner_id, &owner_id))
		return 0;
	return objects_fail(why, OXE_ROFS,
			    "Another cluster owns %s, and only one may write to it. Use --read-only, or "
			    "--take-over if that cluster is gone or stopped.",
			    objects_url(target->store));
}

/* The staged copy is deleted only once the record is stored. So if it is missing, the record is there, or the target has lost both. */
static int claim_carry_out(struct objects *store, const struct repo_claim *claim, struct objects_why *why)
{
	uint64_t size_bytes;
	size_t len_bytes;
	void *data;
	int err = claim->revision ? objects_stat(store, claim->key, &size_bytes, why) : 0;
	if (err != OXE_NOENT)
		return err;
	err = objects_get(store, claim->staged, RECORD_BYTES_MAX, &data, &len_bytes, why);
	if (err)
		return err == OXE_NOENT ? 0 : err;
	err = objects_put(store, claim->key, data, len_bytes, why);
	free(data);
	return err;
}

/* Deletes the staged copies of all records up to one that is stored, including those of writers that lost or died. */
static void staged_sweep(const struct repo_volume *volume, uint32_t stored)
{
	struct objects *store = volume->repo->target.store;
	char prefix[OBJECTS_KEY_MAX];
	struct objects_listing listing = {.prefix = volume_key(volume, "staged", "", prefix)};
	int err = objects_list(store, &listing, NULL);
	for (size_t i = 0; !err && i < listing.count; i++)
		if (strtoull(listing.entries[i].key + strlen(prefix), NULL, 10) <= stored)
			err = objects_delete(store, listing.entries[i].key, NULL);
	if (err)
		LOG_DEBUG("backup.staged_left", "a staged log record could not be deleted",
			  F_STR("key", prefix));
	objects_listing_free(&listing);
}

int owned_record_create(const struct repo_volume *volume, uint32_t number, const char *key,
			const struct text *bytes, struct objects_why *why)
{
	struct repo *repo = volume->repo;
	struct objects *store = repo->target.store;
	const uint32_t index = volume->id.b[sizeof(volume->id.b) - 1] % REPO_CLAIMS;
	char name[32], staged[OBJECTS_KEY_MAX];
	struct repo_claim claim;
	uint64_t size_bytes;
	int err = repo_identity_check(repo, why); /* another cluster may have taken over */
	if (!err)
		err = repo_owner_check(&repo->target, why);
	if (!err && !repo->lock)
		return objects_fail(why, OXE_NOTREADY, "The owner of %s has changed.", objects_url(store));
	if (!err)
		err = repo->lock->get(repo->lock->ctx, index, &claim, why);
	if (!err)
		err = claim_carry_out(store, &claim, why);
	if (err)
		return err;
	err = objects_stat(store, key, &size_bytes, why);
	if (err != OXE_NOENT)
		return err ? err : OXE_EXISTS;

	snprintf(name, sizeof(name), "%010" PRIu32 "-%016" PRIx64, number, rt_random_u64(rt_current()));
	volume_key(volume, "staged", name, staged);
	assert(strlen(key) < sizeof(claim.key) && strlen(staged) < sizeof(claim.staged));
	memcpy(claim.key, key, strlen(key) + 1);
	memcpy(claim.staged, staged, strlen(staged) + 1);
	err = objects_put(store, staged, bytes->data, bytes->len_bytes, why);
	if (!err)
		err = repo->lock->swap(repo->lock->ctx, index, &claim, why);
	if (err)
		return err == OXE_DIFFERS ? OXE_EXISTS : err;
	err = objects_put(store, key, bytes->data, bytes->len_bytes, why);
	if (err)
		return err == OXE_CANCELLED ? err : OXE_INDOUBT; /* the next writer carries the claim out */
	staged_sweep(volume, number);
	return 0;
}
