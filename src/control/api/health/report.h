/*
 * report.h: what a node says of a volume, of a pool and of itself, as far as health depends on it.
 *
 * This node's reports are filled from its own state, and another node's are decoded once from its reply. So one reader serves both, and every
 * node comes to the same result. A report borrows its texts from what it was made of, and none is NULL. Nothing here suspends.
 */
#ifndef OXBOW_CONTROL_API_HEALTH_REPORT_H
#define OXBOW_CONTROL_API_HEALTH_REPORT_H

#include "control/api/route.h"
#include "control/record/document.h"
#include "control/health/health.h"
#include "control/restore/restore_status.h"
#include "control/volume/master_keys.h"

struct replica_report {
	struct uuid pool_id;
	enum replica_set_role role;
	bool is_open, is_lost;	    /* its session; neither before the first attempt */
	bool has_error, is_corrupt; /* its last error, which a repair does not clear */
	bool is_ahead, is_stale, has_trouble, blocks_requests, is_full, is_needed, is_empty;
	enum rebuild_pause pause;
	const char *why;
	uint64_t done_bytes, total_bytes, lost_wall_ns;
};

struct volume_report {
	struct uuid id, node_id; /* the primary, or the node of a local volume */
	char name[POOL_NAME_MAX + 1];
	char missing_key[MASTER_KEY_ID_TEXT_SIZE]; /* the id of the master key that this node lacks, or "" */
	bool is_replicated, is_damaged, is_open;
	uint64_t waited_ms;
	struct restore_status *restore; /* NULL unless its content is incomplete. The report's own */
	struct js *shown;		/* what it was decoded from, to be passed on; else NULL */

	/* A local volume. The flags are its node's verdict, for a reply without pools. */
	struct uuid pool_id;
	char pool[POOL_NAME_MAX + 1];
	bool disk_is_failing, disk_is_stalled;

	/* A replicated one. */
	bool serves, is_creating, is_adopting, is_deleting;
	bool is_served_by_pool; /* it is becoming a replicated volume, and has no engine yet */
	enum volume_wait wait;
	uint64_t epoch;
	struct node_scrub_info scrub;
	struct mirror_resync_status resync;
	uint64_t power_wait_s;
	struct {
		const char *reason, *message, *hint;
		uint64_t since_wall_ns;
		size_t command_at; /* as in struct node_condition */
	} condition;
	uint32_t replica_count;
	struct replica_report replicas[HEALTH_REPLICAS_MAX];
};

struct pool_report {
	struct uuid id, node_id;
	char name[POOL_NAME_MAX + 1];
	struct pool_health_facts facts;
	uint64_t disk_stalled_ms;
	struct js *shown; /* as in a volume's */
};

struct node_report {
	bool lacks_metastore, is_not_ready, lists_volumes;
	const char *limit_reached, *master_key_error;
	const struct js *delays; /* to be passed on; may be NULL */
};

void volume_report_fill(struct api *api, const struct node_volume *v, struct volume_report *out);
void volume_report_clear(struct volume_report *r);
struct pool_report pool_report_of(const struct node *n, const struct node_pool_info *info);

/* `from` is the node that replied. Any member may be missing or of another type. */
void volume_report_decode(struct js *volume, const struct uuid *from, struct volume_report *out);
struct pool_report pool_report_decode(struct js *pool, const struct uuid *from);
struct node_report node_report_decode(const struct js *report);

/* A volume is plain if nothing is wrong with it, so that its node has nothing to add to the metastore's records. */
bool volume_report_is_plain(const struct volume_report *r);
/* The report of a plain volume, from its records. */
void volume_report_of_record(const struct fact_volume *record, const struct fact_view *view,
			     struct volume_report *out);
void volume_report_of_inventory(const struct fact_local *entry, const struct fact_pool *pool,
				struct volume_report *out);
/* Of a plain one: the few members that volume_report_decode needs; and a hash of them, which is the same on every node. */
struct js *volume_report_show(const struct volume_report *r);
uint64_t volume_report_hash(const struct volume_report *r);

#endif
