/*
 * master_keys.h: this node's master keys: it reads them again every few seconds, makes data keys, and rotates those of its local volumes.
 *
 * A data key is wrapped again only when its master key has a successor (keyring.h), and a rotation to that was requested (key_record.h).
 * So an edit of the keys alone changes no volume, and can be undone (V21). Each volume takes one atomic change, so a crash only leaves work
 * for the next pass. Primaries do the same for replicated volumes.
 */
#ifndef OXBOW_CONTROL_VOLUME_MASTER_KEYS_H
#define OXBOW_CONTROL_VOLUME_MASTER_KEYS_H

#include "control/record/key_record.h"
#include "control/volume/volume.h"

/* The start waits a moment for the first keys. The stop follows node_meta_stop, and does not suspend. */
void master_keys_init(struct node *n);
void master_keys_start(struct node *n);
void master_keys_stop(struct node *n);
void master_keys_free(struct node *n);

/* Reads every source now. Suspends, and needs a big stack. */
void master_keys_reload(struct node *n);
/* Asks all nodes to put the volumes of that name under that key. Suspends. */
OX_CHECKED int master_keys_rotation_request(struct node *n, const char *name, uint64_t id,
					    struct node_why *why);
/* Carries out the requests for the local volumes. Suspends, and needs a big stack. */
void master_keys_rotate(struct node *n);
/* Valid until the caller suspends. */
const struct keyring *master_keys(const struct node *n);
/* What this node knows of one master key, without the key itself. */
struct master_key_info {
	const char *name; /* NULL: this node lacks it. Valid until the caller suspends. */
	bool is_current;
	char id[MASTER_KEY_ID_TEXT_SIZE];
};
struct master_key_info master_keys_describe(const struct node *n, uint64_t id);
/* Is this one of master_keys() the current key of its name? */
bool master_keys_is_first(const struct node *n, const struct master_key *key);
/* Why a source could not be read the last time; "" if all could. */
const char *master_keys_error(const struct node *n);
/* The first reading of the sources has not ended. */
bool master_keys_are_loading(const struct node *n);

/* The key that new volumes get. NULL: this node has none of that name. Valid until the caller suspends. */
const struct master_key *master_keys_in_use(const struct node *n, const char *name);
/* This node has other keys of the same name, and no rotation has chosen this one. */
bool master_keys_is_undecided(const struct node *n, uint64_t id);

/* V18: from the making of a data key until its volume is stored, only this tells a rotation of it. Neither suspends. */
struct key_creation {
	struct list link;
	const struct volume_spec *spec;
};
void master_keys_creation_begin(struct node *n, struct key_creation *creation,
				const struct volume_spec *spec);
void master_keys_creation_end(struct key_creation *creation);

/* A data key for a new volume, under a master key of that name ("": the default one). OXE_NOKEY. May reload. */
OX_CHECKED int master_keys_data_key_create(struct node *n, const char *name, struct volume_key *out,
					   struct node_why *why);
/* The volume is encrypted, and its node or primary lacks the master key. Does not suspend. */
bool node_volume_lacks_key(const struct node *n, const struct node_volume *v);
/* Whether the primary of a replicated volume has its master key, and the other nodes with replicas all lack it. `text` says so, or is "". */
#define MOVE_OBSTACLE_SIZE 128
bool master_keys_move_obstacle(const struct node *n, const struct uuid *volume_id,
			       char text[MOVE_OBSTACLE_SIZE]);
/* The master key of each encrypted volume of the cluster, and of each target (target_secrets.h). Does not suspend, nor may `fn`. */
typedef void master_key_use_fn(void *ctx, uint64_t master_id, const char *volume);
void master_keys_use_walk(const struct node *n, master_key_use_fn *fn, void *ctx);
/* The same for the volumes that this node is creating, which that walk misses. With `includes_pools`, also for those that it misses only on other
 * nodes: local volumes that are not in the inventory yet. */
void master_keys_unlisted_walk(const struct node *n, bool includes_pools, master_key_use_fn *fn, void *ctx);
/* Is this node the primary of a volume whose record still names that key? Its replicas then do, whatever the record says a moment later. */
bool master_keys_has_primary(const struct node *n, uint64_t master_id);

#endif
