/*
 * metrics.h: what GET /metrics says, in the Prometheus text format 0.0.4.
 *
 *     metrics_collect.c   on the reactor: numbers are copied, a few objects a turn, so that requests of clients pass between
 *     metrics.c           on a worker thread: sorting, and all text
 *
 * The table below is all the metrics there are; docs/metrics.md has the same rows, which tests/api/monitoring_test.py sees to. Each is always
 * declared, also without an object that has it. Labels are names of things that exist, and words of ours: never an id, an address or an error's
 * text, so there are as many series as there are things.
 */
#ifndef OXBOW_CONTROL_API_METRICS_H
#define OXBOW_CONTROL_API_METRICS_H

#include "base/hist.h"
#include "base/text.h"

/* clang-format off */
#define METRICS(X) \
	X(BUILD_INFO, "oxbow_build_info", GAUGE, "Always 1; the label is the running version.") \
	X(READY, "oxbow_ready", GAUGE, "1 if this node is ready: all its pools and volumes are being served.") \
	X(CLUSTER_CONDITION, "oxbow_cluster_condition", GAUGE, "Always 1; one series for each condition that `oxbow status` shows, with its severity and cause. Every node exports all.") \
	X(CONDITION, "oxbow_condition", GAUGE, "Always 1; one series for each problem with a node, pool, volume or attachment, labelled with the reason.") \
	X(FAILED_ATTEMPTS, "oxbow_failed_attempts", GAUGE, "Consecutive failed attempts of an operation that is being retried with backoff.") \
	X(EVENTS, "oxbow_events_total", COUNTER, "Events logged.") \
	X(EVENT_STREAMS, "oxbow_event_streams", GAUGE, "Open event streams.") \
	X(EVENTS_LOST, "oxbow_events_lost_total", COUNTER, "Events that stream clients missed because they read too slowly.") \
	X(NODE_UP, "oxbow_node_up", GAUGE, "1 if the node is sending heartbeats, as seen by this node.") \
	X(NODE_HEALTH, "oxbow_node_health", GAUGE, "Always 1; the label is the node's health: healthy, degraded, unavailable or unknown. Every node exports all nodes.") \
	X(NODE_CLOCK_SKEW, "oxbow_node_clock_skew_seconds", GAUGE, "By how much the node's clock is at least ahead of most nodes' clocks; negative if it is behind. Every node exports all nodes that respond.") \
	X(SYSTEM_DISK_SIZE, "oxbow_system_disk_size_bytes", GAUGE, "Size of the file system that holds the data directory.") \
	X(SYSTEM_DISK_FREE, "oxbow_system_disk_free_bytes", GAUGE, "Free space in that file system.") \
	X(SYSTEM_DISK_LOW, "oxbow_system_disk_nearly_full", GAUGE, "1 if that file system is running out of space or inodes.") \
	X(NODE_POOLS, "oxbow_node_pools", GAUGE, "Pools registered to the node.") \
	X(NODE_VOLUMES, "oxbow_node_volumes", GAUGE, "Replicated volumes whose primary is the node.") \
	X(NODE_DUTY, "oxbow_node_duty", GAUGE, "Always 1; the label is the node's scheduling state: serves, cordoned, draining or maintenance.") \
	X(METASTORE_UP, "oxbow_metastore_up", GAUGE, "1 if the metastore is reachable.") \
	X(METASTORE_MEMBER_UP, "oxbow_metastore_member_up", GAUGE, "1 if this member of etcd responds and has a leader.") \
	X(METASTORE_OPENS, "oxbow_metastore_opens_total", COUNTER, "Times the metastore was opened.") \
	X(METASTORE_REVISION, "oxbow_metastore_revision", GAUGE, "Latest known metastore revision; it increases with every change.") \
	X(METASTORE_FAULT, "oxbow_metastore_fault", GAUGE, "Always 1; present while the metastore is unusable, labelled with the reason.") \
	X(VOLUME_KEY_MISSING, "oxbow_volume_master_key_missing", GAUGE, "1 if the node that should serve an encrypted volume lacks its master key; otherwise absent.") \
	X(MASTER_KEY_LOAD_FAILED, "oxbow_master_key_load_failed", GAUGE, "1 if a source of master keys cannot be read; the keys that it gave before stay in use.") \
	X(CERTIFICATE_EXPIRY, "oxbow_certificate_expiry_time_seconds", GAUGE, "When a certificate in use expires, in seconds since 1970.") \
	X(CERTIFICATE_RELOAD_FAILED, "oxbow_certificate_reload_failed", GAUGE, "1 if changed TLS files are unusable, so that the old certificate is still in use.") \
	X(MANAGER_LEADS, "oxbow_manager_leads", GAUGE, "1 if this node's manager is the leader.") \
	X(MANAGER_LOOKS, "oxbow_manager_looks_total", COUNTER, "Reconciliation passes of the manager.") \
	X(MANAGER_VOLUMES, "oxbow_manager_volumes_total", COUNTER, "Volumes reconciled by the manager.") \
	X(MANAGER_CHANGES, "oxbow_manager_changes_total", COUNTER, "Changes of primaries and replicas made by the manager.") \
	X(MANAGER_REFUSALS, "oxbow_manager_refusals_total", COUNTER, "Manager changes rejected because of a concurrent change.") \
	X(MANAGER_UNMET, "oxbow_manager_unmet_volumes", GAUGE, "Volumes that do not meet their placement policy; reported by the leader.") \
	X(POOL_HEALTH, "oxbow_pool_health", GAUGE, "Always 1; the label is the pool's health: healthy, degraded, unavailable, faulted or unknown. Every node exports all pools.") \
	X(POOL_UP, "oxbow_pool_up", GAUGE, "1 if the pool is open and serving.") \
	X(POOL_STATE, "oxbow_pool_state", GAUGE, "Always 1; the label is the state: recovering, open, waiting or closing.") \
	X(POOL_OPENED, "oxbow_pool_opened_total", COUNTER, "Times the pool was opened.") \
	X(POOL_ATTEMPTS, "oxbow_pool_open_attempts_total", COUNTER, "Attempts to open the pool.") \
	X(POOL_SIZE, "oxbow_pool_size_bytes", GAUGE, "Size of the pool's disk.") \
	X(POOL_DATA, "oxbow_pool_data_bytes", GAUGE, "Space used by data.") \
	X(POOL_METADATA, "oxbow_pool_metadata_bytes", GAUGE, "Space used by metadata.") \
	X(POOL_FREE, "oxbow_pool_free_bytes", GAUGE, "Free space.") \
	X(POOL_RESERVE, "oxbow_pool_reserve_bytes", GAUGE, "Free space reserved so that deletes work on a full pool.") \
	X(POOL_PROVISIONED, "oxbow_pool_provisioned_bytes", GAUGE, "Sizes of the volumes in the pool, local ones included.") \
	X(POOL_PROVISION_LIMIT, "oxbow_pool_provision_limit_bytes", GAUGE, "Limit of --overcommit on the sizes of replicated volumes in the pool.") \
	X(POOL_PROVISIONABLE, "oxbow_pool_provisionable_bytes", GAUGE, "What that limit still allows for new replicas and growth.") \
	X(POOL_DISK_STALLED, "oxbow_pool_disk_stalled_seconds", GAUGE, "For how long reads, writes or flushes have been waiting without the disk completing one.") \
	X(POOL_FILE_SYSTEM_FULL, "oxbow_pool_file_system_full", GAUGE, "1 if the file system that holds the pool's file refuses writes for lack of space.") \
	X(POOL_VOLUMES, "oxbow_pool_volumes", GAUGE, "Volumes in the pool.") \
	X(POOL_SNAPSHOTS, "oxbow_pool_snapshots", GAUGE, "Snapshots in the pool.") \
	X(POOL_LAYERS, "oxbow_pool_layers", GAUGE, "Layers in the pool: heads, snapshots and layers being merged.") \
	X(POOL_JOURNAL, "oxbow_pool_journal_bytes", GAUGE, "Size of the journal.") \
	X(POOL_JOURNAL_USED, "oxbow_pool_journal_used_bytes", GAUGE, "Journal bytes that a restart would replay.") \
	X(POOL_JOURNAL_BLOCKS, "oxbow_pool_journal_blocks_total", COUNTER, "Journal blocks written.") \
	X(POOL_JOURNAL_RECORDS, "oxbow_pool_journal_records_total", COUNTER, "Journal records written.") \
	X(POOL_CHECKPOINTS, "oxbow_pool_checkpoints_total", COUNTER, "Checkpoints written.") \
	X(POOL_FLUSHES, "oxbow_pool_device_flushes_total", COUNTER, "Flushes sent to the device.") \
	X(POOL_DISCARDED, "oxbow_pool_discarded_bytes_total", COUNTER, "Bytes discarded on the device.") \
	X(POOL_READAHEAD, "oxbow_pool_readahead_bytes_total", COUNTER, "Bytes that clients read from the read-ahead buffer.") \
	X(POOL_CACHE_USED, "oxbow_pool_cache_used_bytes", GAUGE, "Metadata cached in memory.") \
	X(POOL_CACHE_MISSES, "oxbow_pool_cache_misses_total", COUNTER, "Metadata pages read from the disk.") \
	X(POOL_RECOVERY, "oxbow_pool_recovery_seconds", GAUGE, "Duration of the last recovery.") \
	X(POOL_RECOVERY_RECORDS, "oxbow_pool_recovery_records", GAUGE, "Journal records replayed by the last recovery.") \
	X(POOL_RECOVERY_REJECTED, "oxbow_pool_recovery_rejected_blocks", GAUGE, "Blocks that the last recovery rejected because their journal record was written but their data was not.") \
	X(POOL_LIST_DAMAGED, "oxbow_pool_list_damaged", GAUGE, "1 if part of the pool's volume catalog is lost.") \
	X(POOL_DAMAGED_VOLUMES, "oxbow_pool_damaged_volumes", GAUGE, "Volumes that are known to have lost data.") \
	X(POOL_PAGES_LOST, "oxbow_pool_metadata_pages_lost", GAUGE, "Damaged metadata pages, excluding those of volume maps.") \
	X(POOL_CHECKSUMS, "oxbow_pool_checksums_enabled", GAUGE, "Always 1: all data has checksums.") \
	X(POOL_UNCLEARED_ERRORS, "oxbow_pool_uncleared_errors", GAUGE, "Checksum errors since they were last cleared. From 16 on, the pool gets no new replicas.") \
	X(POOL_CHECKSUM_ERRORS, "oxbow_pool_checksum_errors_total", COUNTER, "Data blocks that did not match their checksum since the pool was opened.") \
	X(VOLUME_IN_MAINTENANCE, "oxbow_volume_in_maintenance", GAUGE, "Always 1; present while a volume is degraded only because nodes with its replicas are in maintenance.") \
	X(VOLUME_HEALTH, "oxbow_volume_health", GAUGE, "Always 1; the label is the volume's health: healthy, rebuilding, degraded, unavailable, faulted or unknown. Every node exports all volumes.") \
	X(VOLUME_SIZE, "oxbow_volume_size_bytes", GAUGE, "Size of the volume, as clients see it.") \
	X(VOLUME_USED, "oxbow_volume_used_bytes", GAUGE, "Space used by the volume and its snapshots, per replica.") \
	X(VOLUME_CLIENTS, "oxbow_volume_clients", GAUGE, "Clients that have the volume open.") \
	X(VOLUME_DAMAGED, "oxbow_volume_damaged", GAUGE, "1 if part of the volume is lost.") \
	X(VOLUME_SNAPSHOTS, "oxbow_volume_snapshots", GAUGE, "Snapshots of the volume; for a replicated volume, reported only by its primary.") \
	X(VOLUME_SNAPSHOT_BYTES, "oxbow_volume_snapshot_bytes", GAUGE, "Space used by the volume's snapshots.") \
	X(VOLUME_SNAPSHOT_TIME, "oxbow_volume_newest_snapshot_timestamp_seconds", GAUGE, "Creation time of the latest snapshot, in seconds since the Unix epoch.") \
	X(VOLUME_OPS, "oxbow_volume_ops_total", COUNTER, "Completed requests.") \
	X(VOLUME_BYTES, "oxbow_volume_bytes_total", COUNTER, "Bytes of completed requests.") \
	X(VOLUME_ERRORS, "oxbow_volume_errors_total", COUNTER, "Requests that failed.") \
	X(VOLUME_IN_FLIGHT, "oxbow_volume_in_flight", GAUGE, "Requests in flight.") \
	X(VOLUME_HELD, "oxbow_volume_held_total", COUNTER, "Requests delayed by the volume's I/O limits.") \
	X(VOLUME_HELD_SECONDS, "oxbow_volume_held_seconds_total", COUNTER, "Total time that requests were delayed by I/O limits.") \
	X(VOLUME_YIELDED_SECONDS, "oxbow_volume_yielded_seconds_total", COUNTER, "Total time that requests waited because a lightly loaded volume nearby was being slowed down.") \
	X(VOLUME_LATENCY, "oxbow_volume_latency_seconds", HISTOGRAM, "Request latency, excluding delays from I/O limits.") \
	X(MIRROR_STATE, "oxbow_mirror_state", GAUGE, "Always 1; the label is the replicated volume's stored state: creating, adopting, live or deleting.") \
	X(MIRROR_SERVES, "oxbow_mirror_serves", GAUGE, "1 if the replicated volume is serving I/O, 0 if it is unavailable.") \
	X(MIRROR_EPOCH, "oxbow_mirror_epoch", GAUGE, "Epoch of the in-sync replica set; it increases when the set or the primary changes.") \
	X(MIRROR_INTENTS, "oxbow_mirror_intents", GAUGE, "Regions marked in the write-intent bitmap.") \
	X(MIRROR_UNSETTLED, "oxbow_mirror_unsettled_regions", GAUGE, "Regions that are still to be resynced.") \
	X(MIRROR_HELD, "oxbow_mirror_held_requests", GAUGE, "Requests waiting because the volume is unavailable.") \
	X(MIRROR_HOLDS, "oxbow_mirror_holds_total", COUNTER, "Times that I/O was paused.") \
	X(SCRUB_FINISHED, "oxbow_scrub_finished_timestamp_seconds", GAUGE, "When the last scrub finished.") \
	X(SCRUB_UNREADABLE, "oxbow_scrub_unreadable_bytes", GAUGE, "Bytes that the last scrub could read from no replica.") \
	X(SCRUB_DONE, "oxbow_scrub_done_bytes", GAUGE, "Bytes compared by the current or last scrub.") \
	X(SCRUB_SIZE, "oxbow_scrub_size_bytes", GAUGE, "Total bytes that the scrub must compare.") \
	X(SCRUB_DIFFERED, "oxbow_scrub_differed_bytes", GAUGE, "Bytes that the scrub found to differ between replicas.") \
	X(SCRUB_REPAIRED, "oxbow_scrub_repaired_bytes", GAUGE, "Bytes that the scrub repaired.") \
	X(COPY_ROLE, "oxbow_copy_role", GAUGE, "Always 1; the label is the replica's role: member (in sync), joining (rebuilding) or absent (offline).") \
	X(COPY_MEMBER, "oxbow_copy_member", GAUGE, "1 if the replica is in sync.") \
	X(COPY_ANSWERS, "oxbow_copy_answers", GAUGE, "1 if the replica is reachable.") \
	X(COPY_TROUBLE, "oxbow_replica_trouble", GAUGE, "Always 1; the label says that the replica is slow, hung or flapping.") \
	X(COPY_FILL_DONE, "oxbow_copy_fill_done_bytes", GAUGE, "Bytes that the rebuild has copied.") \
	X(COPY_FILL_SIZE, "oxbow_copy_fill_size_bytes", GAUGE, "Total bytes that the rebuild will copy: an estimate, which falls as blocks are found equal.") \
	X(COPY_FILLED, "oxbow_copy_filled_bytes", GAUGE, "Bytes copied by the last rebuild.") \
	X(COPY_COMPARED, "oxbow_copy_compared_bytes", GAUGE, "Bytes compared by the last rebuild.") \
	X(JOBS, "oxbow_jobs", GAUGE, "Running background jobs.") \
	X(JOB_DONE, "oxbow_job_done_bytes", GAUGE, "Bytes that the running jobs have processed.") \
	X(JOB_SIZE, "oxbow_job_size_bytes", GAUGE, "Total bytes that the running jobs must process.") \
	X(NVME_CONNECTIONS, "oxbow_nvme_connections", GAUGE, "NVMe/TCP connections, one per queue.") \
	X(NVME_CONTROLLERS, "oxbow_nvme_controllers", GAUGE, "NVMe controllers, including discovery controllers.") \
	X(NVME_ACCEPTED, "oxbow_nvme_accepted_total", COUNTER, "Connections accepted.") \
	X(NVME_REFUSED, "oxbow_nvme_refused_total", COUNTER, "Connections refused because of the connection limit.") \
	X(NVME_DROPPED, "oxbow_nvme_dropped_total", COUNTER, "Connections dropped for a protocol violation or a timeout.") \
	X(NVME_COMMANDS, "oxbow_nvme_commands_total", COUNTER, "Commands received.") \
	X(NVME_ERRORS, "oxbow_nvme_errors_total", COUNTER, "Commands that failed.") \
	X(NVME_HOSTS_REFUSED, "oxbow_nvme_hosts_refused_total", COUNTER, "Hosts refused by a volume's access list.") \
	X(NVME_PROVED, "oxbow_nvme_authentications_total", COUNTER, "Successful authentications, one per queue.") \
	X(NVME_UNPROVED, "oxbow_nvme_authentications_failed_total", COUNTER, "Failed authentications.") \
	X(ATTACHMENT_UP, "oxbow_attachment_up", GAUGE, "1 if the requested attachment exists on this node's host.") \
	X(HOST_IO_QUEUES, "oxbow_nvme_host_io_queues", GAUGE, "I/O queues between a host and a volume.") \
	X(HOST_IS_REGISTRANT, "oxbow_nvme_host_is_registrant", GAUGE, "1 if the host is registered for a reservation.") \
	X(HOST_IS_HOLDER, "oxbow_nvme_host_is_holder", GAUGE, "1 if the host holds the volume's reservation.") \
	X(NBD_CONNECTIONS, "oxbow_nbd_connections", GAUGE, "NBD connections.") \
	X(NBD_ACCEPTED, "oxbow_nbd_accepted_total", COUNTER, "Connections accepted.") \
	X(NBD_REFUSED, "oxbow_nbd_refused_total", COUNTER, "Connections refused because of the connection limit.") \
	X(NBD_DROPPED, "oxbow_nbd_dropped_total", COUNTER, "Connections dropped for a protocol violation or a timeout.") \
	X(NBD_REQUESTS, "oxbow_nbd_requests_total", COUNTER, "Requests received.") \
	X(REACTOR_CPU, "oxbow_reactor_cpu_seconds_total", COUNTER, "CPU time of a reactor's thread. Reactor 0 runs the control plane.") \
	X(REACTOR_PAUSED, "oxbow_reactor_paused_seconds_total", COUNTER, "Time for which a data reactor had work, and waited for a claim of the control plane to end.") \
	X(REACTOR_CLAIMS, "oxbow_reactor_claims_total", COUNTER, "Times that the control plane stopped a data reactor briefly, to read or change something of it.") \
	X(REACTOR_HELPS, "oxbow_reactor_helps_total", COUNTER, "Sends, receives and disk reads that an idle reactor made for a busy one.") \
	X(REACTOR_TURNS, "oxbow_reactor_turns_total", COUNTER, "Turns of a reactor's event loop.") \
	X(RESOURCE_USED, "oxbow_resource_used", GAUGE, "Connections, running requests, bytes of payload or memory, volumes or replicas of this kind.") \
	X(RESOURCE_LIMIT, "oxbow_resource_limit", GAUGE, "Their limit, fitted at start to the descriptors and memory of the process.") \
	X(RESOURCE_HITS, "oxbow_resource_limit_hits_total", COUNTER, "Connections refused, or requests delayed, by that limit; for memory, how often it ran short.") \
	X(RESOURCE_DELAY, "oxbow_resource_delay_seconds", GAUGE, "For how long requests have been waiting at that limit; absent below 3 s.") \
	X(BACKUP_LAST_SUCCESS, "oxbow_backup_last_success_timestamp_seconds", GAUGE, "When the data of the last good backup was captured; 0 if a scheduled or failed backup has no good one before it.") \
	X(BACKUP_LAST_FAILED, "oxbow_backup_last_failed", GAUGE, "1 if the last backup, scheduled or manual, failed.") \
	X(BACKUP_DAMAGED, "oxbow_backup_damaged", GAUGE, "Backups that a verification found damaged, and that are not healed or deleted. Absent if there are none.") \
	X(BACKUP_MISSING, "oxbow_backup_missing", GAUGE, "1 if the last backup has vanished from the target, until the next one is made.") \
	X(BACKUP_FOREIGN, "oxbow_backup_foreign", GAUGE, "1 if another cluster backed up this volume to the target between this cluster's last two backups.") \
	X(BACKUP_LAST_CHECK, "oxbow_backup_last_check_timestamp_seconds", GAUGE, "When the volume's backups were last compared with the target. Absent before the first check, and without a good backup.") \
	X(BACKUP_UNREADABLE, "oxbow_backup_unreadable", GAUGE, "1 if the last check could not read the volume's backups in the target, until a check succeeds.") \
	X(BACKUP_UNLOCKED, "oxbow_backup_unlocked", GAUGE, "1 if not all backups in an immutable target are locked for its period. Absent otherwise.") \
	X(BACKUP_SUCCESSES, "oxbow_backup_successes_total", COUNTER, "Backups that completed.") \
	X(BACKUP_FAILURES, "oxbow_backup_failures_total", COUNTER, "Backups that failed.") \
	X(BACKUP_SENT, "oxbow_backup_sent_bytes_total", COUNTER, "Bytes that completed backups added to the target.") \
	X(VOLUMES_REPORTED, "oxbow_health_reported_volumes_total", COUNTER, "Volumes that this node has described in health reports for other nodes. For a scrape, it describes only those with a problem.") \
	X(POINTS_LAG, "oxbow_points_lag_seconds", GAUGE, "For how long the target may have lacked changes of a volume with restore points. Only its primary reports the metrics of points.") \
	X(POINTS_BEHIND, "oxbow_points_behind", GAUGE, "1 if that is more than six intervals, and at least 5 minutes.") \
	X(POINTS_CUT, "oxbow_points_cut", GAUGE, "1 if the latest restore points cannot be restored, because an earlier one or its backup is missing or damaged.") \
	X(POINTS_SENT, "oxbow_points_sent_total", COUNTER, "Restore points that this node has sent since it became the volume's primary.") \
	X(POINTS_SENT_BYTES, "oxbow_points_sent_bytes_total", COUNTER, "Bytes that it has uploaded for them.") \
	X(STANDBY_BEHIND, "oxbow_standby_behind", GAUGE, "1 if a standby is behind its target, cannot follow it, or has stopped.") \
	X(STANDBY_DATA, "oxbow_standby_data_timestamp_seconds", GAUGE, "When the data that a standby has was captured; 0 if it has none yet, or has lost its job.") \
	X(SCHEDULE_VOLUMES, "oxbow_schedule_volumes", GAUGE, "Volumes that the schedule covers, by state: new, ok, queued, running or failing.") \
	X(SCHEDULE_PAUSED, "oxbow_schedule_paused", GAUGE, "1 if the schedule is paused.") \
	X(SCHEDULE_DUE, "oxbow_schedule_due_timestamp_seconds", GAUGE, "When the first run after the last successful one is or was due. Absent while paused.") \
	X(SCHEDULE_FAILURES, "oxbow_schedule_failures_total", COUNTER, "Failed attempts at a run.") \
	X(PROCESS_RESIDENT, "process_resident_memory_bytes", GAUGE, "Resident memory.") \
	X(PROCESS_VIRTUAL, "process_virtual_memory_bytes", GAUGE, "Virtual memory.") \
	X(PROCESS_CPU, "process_cpu_seconds_total", COUNTER, "User and system CPU time.") \
	X(PROCESS_FDS, "process_open_fds", GAUGE, "Open file descriptors.") \
	X(PROCESS_THREADS, "process_threads", GAUGE, "Threads.") \
	X(PROCESS_START, "process_start_time_seconds", GAUGE, "Process start time, in seconds since the Unix epoch.")
/* clang-format on */

enum metric {
#define METRIC_ID(id, name, type, help) METRIC_##id,
	METRICS(METRIC_ID)
#undef METRIC_ID
		METRIC_COUNT
};

/* Buckets at the powers of two from 16 us to 1 s, which base/hist.h gives exactly. What takes longer waits for somebody. */
#define LATENCY_FIRST_POWER 14u
#define LATENCY_LAST_POWER  30u
#define LATENCY_BUCKETS	    (LATENCY_LAST_POWER - LATENCY_FIRST_POWER + 1)

struct metric_latency {
	uint64_t below[LATENCY_BUCKETS], count, sum_ns;
};

struct metric_sample {
	enum metric metric;
	size_t labels; /* where they are in struct metrics */
	const char *labels_text;
	double value; /* of a histogram: which */
};

/* Zero-fill is an empty one. */
struct metrics {
	struct text labels;
	struct metric_sample *samples;
	struct metric_latency *latencies;
	size_t sample_count, sample_room, latency_count;
};

struct label {
	const char *name, *value;
};
/* To be given to the two below. */
size_t metrics_labels(struct metrics *m, const struct label *labels, size_t count);
#define LABELS(m, ...)                                                                                       \
	metrics_labels(m, (const struct label[]){__VA_ARGS__},                                               \
		       ARRAY_COUNT(((const struct label[]){__VA_ARGS__})))
#define NO_LABELS SIZE_MAX

/* Two of one metric and the same labels are added up. */
void metric_add(struct metrics *m, enum metric metric, size_t labels, double value);
void metric_add_latency(struct metrics *m, enum metric metric, size_t labels, const struct hist *h);

/* All there is, now. On the reactor; lets others have their turn after every API_TURN_OBJECTS objects. */
struct api;
void metrics_collect(struct api *api, struct metrics *m);
/* The part of it that asks the other nodes (metrics_health.c). */
void metrics_collect_health(struct api *api, struct metrics *m);
/* Backups and schedules (metrics_backups.c). */
void metrics_collect_backups(struct api *api, struct metrics *m);

/* Sorts, prints, and frees what is in it. Touches nothing else: for a worker thread. */
void metrics_format(struct metrics *m, struct text *out);

#endif
