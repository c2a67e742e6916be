/*
 * nodes_keys.c: encrypted volumes, whose master key is rotated as the manual says, and then destroyed (V18).
 *
 * A data key that is lost shows as a volume that is not served. The seed also fails if a rotation cannot finish after the faults, or a disk holds
 * a block of an encrypted volume in plaintext.
 */
#include "data/export/keyring.h"
#include "sim/nodes/nodes_private.h"

static struct {
	/* Each machine's key file has the keys from `newest` down to `oldest`. Key 0 is none. One more file waits for a node that joins. */
	struct key_file {
		uint8_t newest, oldest;
	} files[WORLD_MACHINES_MAX];
	bool is_busy;
} keys;

static void keys_reset(bool is_drawn)
{
	keys.is_busy = false;
	for (size_t i = 0; i < ARRAY_COUNT(keys.files); i++)
		keys.files[i] = (struct key_file){is_drawn, 1};
	volumes_for_each (v)
		v->is_encrypted = is_drawn && (v == run.volumes ||
					       hash_u64(run.spec->seed + (uint64_t)(v - run.volumes)) % 2);
}

void key_file_load(void *machine, bool is_urgent, struct keyring *out, char *words)
{
	const struct key_file *file = &keys.files[(struct machine *)machine - w.machines];
	uint8_t key[MASTER_KEY_BYTES] = {0xff};
	(void)is_urgent;
	words[0] = '\0';
	for (key[1] = file->newest; key[1] >= file->oldest; key[1]--)
		if (keyring_parse(out, MASTER_KEY_DEFAULT_NAME, key, sizeof(key)))
			assert(!"the key is refused");
}

/* Destroys the old keys if no volume needs them any more. False: it is worth asking again. */
static bool rotation_finish(void)
{
	struct js *reply;
	api(&reply, "POST", NULL, "/v1/master-keys/rotate?wait=5");
	/* A node that is down needs both keys when it returns. */
	bool is_complete = js_true(js_get(reply, "is_complete")) && !js_length(js_get(reply, "silent_nodes"));
	/* A restored metastore does not know later replicas. They are kept, and so must their keys be. */
	bool has_orphans = run.was_restored && strstr(json_text(reply, "message"), "orphaned replicas");
	js_free(reply);
	for (uint32_t i = 0; is_complete && i <= w.machine_count; i++)
		keys.files[i].oldest = keys.files[i].newest;
	return is_complete || has_orphans;
}

static void keys_order(struct volume *v)
{
	(void)v;
	if (keys.is_busy)
		return;
	keys.is_busy = true;
	for (uint32_t i = 0; keys.files[i].newest == keys.files[i].oldest && i <= w.machine_count; i++) {
		keys.files[i].newest++;
		fiber_sleep(world_chance(NS_PER_S));
	}
	rotation_finish();
	keys.is_busy = false;
}

static void plaintext_check(const struct volume *v, const struct machine *m)
{
	const struct sim_disk *disk = sim_disk_find(m->sim_node, WORLD_DISK_PATH);
	uint64_t sector[512 / sizeof(uint64_t)];
	for (uint64_t at = 0; at < w.options.disk_bytes; at += CELL_BYTES) {
		if (!sim_disk_was_written(disk, at))
			continue;
		sim_disk_peek(disk, sector, sizeof(sector), at);
		for (uint32_t cell = 0; cell < CELLS; cell++)
			if (sector_version(sector, v, cell))
				nodes_fail("keys: the disk of %s holds cell %u of %s in plaintext", m->name,
					   cell, v->name);
	}
}

static const char *keys_verify(void)
{
	if (keys.files[0].newest != keys.files[0].oldest && !rotation_finish())
		return "the rotation of the master key is not complete";
	machines_for_each (m)
		plaintext_check(&run.volumes[0], m);
	return NULL;
}

const struct feature feature_keys = {
	.name = "encryption", .reset = keys_reset, .order = keys_order, .verify = keys_verify};
