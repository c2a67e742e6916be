/*
 * records.c: one record, from the form of any release to the current one. See migrate.h.
 *
 * The names and numbers here are those that the releases stored, so they follow no change of the code that writes records today.
 */
#include "control/migrate/migrate.h"

#include "base/crc32c.h"
#include "base/prng.h"
#include "control/migrate/private.h"

#include <inttypes.h>
#include <stdio.h>

static bool member_drop(struct js *o, const char *name)
{
	if (!js_get(o, name))
		return false;
	js_unset(o, name);
	return true;
}

/* ---- volumes ---- */

/* Up to 0.2.0, only the volume's history showed which primary a person had chosen. Later releases store "" once that pin has ended. */
static bool primary_pin(struct js *volume)
{
	const struct js *deeds = js_get(volume, "deeds");
	for (size_t i = js_length(deeds); !js_get(volume, "pinned_home") && i-- > 0;) {
		if (member_is(js_at(deeds, i), "did", "home-asked")) {
			js_set_text(volume, "pinned_home", member_text(js_at(deeds, i), "id"));
			return true;
		}
	}
	return false;
}

/* The same for the pools that a person had chosen. Only the latest entry about a pool counts. */
static bool replicas_pin(struct js *volume)
{
	const struct js *deeds = js_get(volume, "deeds"), *placed = js_get(volume, "placed");
	bool has_changed = false;
	for (size_t i = 0; i < js_length(placed); i++) {
		const char *pool = js_text(js_at(placed, i));
		const struct js *latest = nullptr;
		for (size_t k = 0; pool && k < js_length(deeds); k++)
			if (member_is(js_at(deeds, k), "id", pool))
				latest = js_at(deeds, k);
		if (!pool || js_has_text(js_get(volume, "pinned"), pool) ||
		    (!member_is(latest, "did", "copy-asked") && !member_is(latest, "did", "copy-added")))
			continue;
		if (!js_is_array(js_get(volume, "pinned")))
			js_set(volume, "pinned", js_array());
		js_push_text(js_get(volume, "pinned"), pool);
		has_changed = true;
	}
	return has_changed;
}

/* The first word is the default. */
static const struct {
	const char *member, *words[3];
} choices[] = {{"spread", {"node", "zone", "pool"}},
	       {"locality", {"none", "best-effort", "strict"}},
	       {"quorum", {"auto", "majority", "metastore"}}};

static uint64_t choice_index(const struct js *volume, size_t choice)
{
	for (size_t i = 1; i < ARRAY_COUNT(choices[choice].words); i++)
		if (member_is(volume, choices[choice].member, choices[choice].words[i]))
			return i;
	return 0;
}

/* What a field adds to a request's digest (control/record/request.h). */
static uint32_t digest_term(const char *field, const char *text)
{
	return (uint32_t)hash_u64(hash_u64(crc32c(0, field, strlen(field))) + hash_bytes(text, strlen(text)));
}

/*
 * 0.4.0 stored a hash of the placement policy at a volume's creation. If that is still its policy, the volume gets the digest of a request that
 * names this policy. The parts for its name and size, and for a clone's origin, get a value that no request has: the first are
 * compared as they are now, and the volume is no clone. Any other volume is left without a digest, as those of earlier releases are.
 */
static bool request_digest_derive(struct js *volume)
{
	const uint64_t first_placement = member_u64(volume, "first_placement");
	const uint64_t replicas = member_u64(volume, "replicas");
	const uint64_t minimum = u64_max(member_u64(volume, "min_in_sync"), 1);
	const char *tags = member_text(volume, "tags");
	if (!member_drop(volume, "first_placement"))
		return false;

	const uint64_t numbers[] = {replicas, choice_index(volume, 0), choice_index(volume, 1), minimum,
				    choice_index(volume, 2)};
	uint64_t placement = hash_bytes(tags, strlen(tags));
	for (size_t i = 0; i < ARRAY_COUNT(numbers); i++)
		placement = hash_u64(placement + numbers[i]);
	if (!replicas || ((uint32_t)placement | 1) != first_placement || js_get(volume, "request_digest"))
		return true;

	char text[48];
	uint32_t settings = 1 + (*tags ? digest_term("tags", tags) : 0);
	snprintf(text, sizeof(text), "%" PRIu64, replicas);
	if (!member_u64(volume, "automatic_from"))
		settings += digest_term("replicas", text);
	snprintf(text, sizeof(text), "%" PRIu64, minimum);
	if (minimum > 1 && !js_true(js_get(volume, "automatic_minimum")))
		settings += digest_term("min_in_sync", text);
	for (size_t i = 0; i < ARRAY_COUNT(choices); i++)
		if (choice_index(volume, i))
			settings += digest_term(choices[i].member, member_text(volume, choices[i].member));
	snprintf(text, sizeof(text), "%08x%08" PRIx32 "%08x%08x%08x", 1u, settings, 0u, 1u, 0u);
	js_set_text(volume, "request_digest", text);
	return true;
}

/* ---- jobs, schedules and what they leave ---- */

/* Up to 0.3.0, errors were stored without a reason. These two are the ones that decide something later. */
static bool reason_add(struct js *error)
{
	const char *message = member_text(error, "message");
	if (*member_text(error, "reason"))
		return false;
	if (member_is(error, "hint", "to save the rest, repeat the command with --skip-damaged"))
		js_set_text(error, "reason", "VolumeUnreadable");
	else if (begins_with(message, "target ") && strstr(message, " lacks master key "))
		js_set_text(error, "reason", "TargetKeyMissing");
	else
		return false;
	return true;
}

static bool check_reason_add(struct js *last_backup)
{
	return reason_add(js_get(last_backup, "check_failure"));
}

/* An export deletes its snapshot when it ends. 0.2.0 named that after the job, and flipped the last bit of the job's id for it. */
static bool export_snapshot_name(const char *job_id, struct js *job)
{
	struct js *checkpoint = js_get(job, "checkpoint");
	struct uuid id;
	char name[16];
	snprintf(name, sizeof(name), "export-%.8s", job_id);
	if (!member_is(job, "kind", "export") || !member_is(checkpoint, "snapshot", name) ||
	    js_get(checkpoint, "snapshot_id") || uuid_parse(job_id, &id) != 0)
		return false;
	id.b[sizeof(id.b) - 1] ^= 1;
	js_set_uuid(checkpoint, "snapshot_id", &id);
	return true;
}

/* Up to 0.4.0, a schedule stored its default of 3 % as if a person had chosen it. That default is now a share for each day. */
static bool verification_period_add(struct js *schedule)
{
	if (js_get(schedule, "verifies_daily") || member_u64(schedule, "verify_percent") != 3)
		return false;
	js_set_bool(schedule, "verifies_daily", true);
	return true;
}

/* Up to 0.3.0, a scrub read one snapshot after the other, so its offset does not hold for all of them. */
static bool scrub_restart(struct js *scrub)
{
	struct js *run = js_get(scrub, "run");
	if (js_text(js_get(run, "done")) || js_text(js_get(run, "layer")))
		js_set_u64(run, "offset_bytes", 0);
	const bool had_done = member_drop(run, "done");
	return member_drop(run, "layer") || had_done;
}

/* 0.4.0, whose causes have no name, told of each effect of a failing target apart. Those are one cause now, so they would seem to have ended.
 * Once they are forgotten, whatever still holds is told again. */
static bool effects_forget(struct js *outbox)
{
	const struct js *told = js_get(outbox, "open");
	struct js *kept = js_array();
	for (size_t i = 0; js_at(told, i); i++) {
		const char *cause = member_text(js_at(told, i), "cause");
		if (*member_text(js_at(told, i), "name") ||
		    (!begins_with(cause, "schedule/") && !begins_with(cause, "backups/")))
			js_push_also(kept, js_at(told, i));
	}
	if (!js_is_array(told) || js_length(kept) == js_length(told)) {
		js_free(kept);
		return false;
	}
	js_set(outbox, "open", kept);
	return true;
}

/* ---- any record ---- */

bool migrate_record(const char *key, struct js *value)
{
	static const struct {
		const char *kind;
		bool (*step)(struct js *value);
		const char *dropped;
	} steps[] = {
		{"volume/", primary_pin},
		{"volume/", replicas_pin},
		{"volume/", request_digest_derive},
		{"job/", reason_add},
		{"last-backup/", check_reason_add},
		{"schedule/", verification_period_add},
		{"scrub/", scrub_restart},
		{"outbox/", effects_forget},
		/* What else 0.4.0 stored in place of a request's digest. No digest follows from it. */
		{"volume/", .dropped = "origin_stamp"},
		{"group/", .dropped = "volumes_stamp"},
		{"schedule/", .dropped = "is_as_created"},
		{"target/", .dropped = "is_as_created"},
	};
	if (member_u64(value, "format") != 1)
		return false;
	bool has_changed = begins_with(key, "job/") && export_snapshot_name(key + strlen("job/"), value);
	for (size_t i = 0; i < ARRAY_COUNT(steps); i++)
		if (begins_with(key, steps[i].kind))
			has_changed |=
				steps[i].step ? steps[i].step(value) : member_drop(value, steps[i].dropped);
	return has_changed;
}

/* ---- tokens ---- */

/* A token's id is a 1, followed by the first seven bytes of its digest. */
static bool has_token(const struct js *tokens, uint64_t id)
{
	char start[20];
	snprintf(start, sizeof(start), "%" PRIx64, id);
	for (size_t i = 0; id >> 56 == 1 && i < js_length(tokens); i++)
		if (begins_with(member_text(js_at(tokens, i), "digest"), start + 1))
			return true;
	return false;
}

/* Format 1 hid the tokens that earlier releases would misread in two more lists. Up to 0.2.0 it had only the first, and a token was revoked by
 * deleting it. */
bool migrate_tokens(struct js *file)
{
	struct js *tokens = js_get(file, "tokens");
	const bool revokes_by_deleting = !js_get(file, "others");
	if (member_u64(file, "format") != 1 || !js_is_array(tokens))
		return false;
	for (size_t i = 0; revokes_by_deleting && i < js_length(tokens); i++) {
		const uint64_t parent_id = member_u64(js_at(tokens, i), "parent");
		if (parent_id && !has_token(tokens, parent_id))
			js_set_bool(js_at(tokens, i), "is_revoked", true);
	}
	js_push_all(tokens, js_get(file, "others"));
	js_push_all(tokens, js_get(file, "limited"));
	js_set_bool(file, "lacks_revocations",
		    revokes_by_deleting || js_true(js_get(file, "is_of_older_release")));
	js_unset(file, "others");
	js_unset(file, "limited");
	js_unset(file, "is_of_older_release");
	js_set_u64(file, "format", 2);
	return true;
}
