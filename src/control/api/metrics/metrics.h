/*
 * metrics.h: what GET /metrics says, in the Prometheus text format 0.0.4.
 *
 *     metrics_collect.c   on the reactor: numbers are copied, a few objects a turn, so that requests of clients pass between
 *     metrics.c           on a worker thread: sorting, and all text
 *
 * The table below is all the metrics there are; docs/monitoring.md has the same rows, which tests/api/monitoring_test.py sees to. Each is always
 * declared, also without an object that has it. Labels are names of things that exist, and words of ours: never an id, an address or an error's
 * text, so there are as many series as there are things.
 */
#ifndef OXBOW_CONTROL_API_METRICS_H
#define OXBOW_CONTROL_API_METRICS_H

#include "base/hist.h"
#include "base/text.h"

/* clang-format off */
#define METRICS(X) \
	X(BUILD_INFO, "oxbow_build_info", GAUGE, "Always 1; the label has the version that runs.") \
	X(READY, "oxbow_ready", GAUGE, "1 if everything this node has is served.") \
	X(CONDITION, "oxbow_condition", GAUGE, "Always 1; something is wrong with a node, pool, volume or attachment, and the label says the reason. The command line has the sentence.") \
	X(FAILED_ATTEMPTS, "oxbow_failed_attempts", GAUGE, "How often in a row something was tried without progress: it is tried again, ever more seldom.") \
	X(EVENTS, "oxbow_events_total", COUNTER, "Events logged.") \
	X(EVENT_STREAMS, "oxbow_event_streams", GAUGE, "How many follow the events.") \
	X(EVENTS_LOST, "oxbow_events_lost_total", COUNTER, "Events that those who follow them were too slow for.") \
	X(NODE_UP, "oxbow_node_up", GAUGE, "1 if the node gave a sign of life lately, as this one sees it.") \
	X(NODE_POOLS, "oxbow_node_pools", GAUGE, "Pools on record with the node.") \
	X(NODE_VOLUMES, "oxbow_node_volumes", GAUGE, "Mirrored volumes the node is the home of.") \
	X(NODE_DUTY, "oxbow_node_duty", GAUGE, "Always 1; the label has what the node is there for: serves, cordoned or draining.") \
	X(METASTORE_UP, "oxbow_metastore_up", GAUGE, "1 if the metastore is open, and answers.") \
	X(METASTORE_OPENS, "oxbow_metastore_opens_total", COUNTER, "How often the metastore was opened.") \
	X(METASTORE_REVISION, "oxbow_metastore_revision", GAUGE, "Revision of the newest record that is known; it grows with every change.") \
	X(MANAGER_LEADS, "oxbow_manager_leads", GAUGE, "1 if this node's manager is the one that acts.") \
	X(MANAGER_LOOKS, "oxbow_manager_looks_total", COUNTER, "How often the manager compared what is with what was asked.") \
	X(MANAGER_VOLUMES, "oxbow_manager_volumes_total", COUNTER, "Volumes it did that for: those that a change concerned.") \
	X(MANAGER_CHANGES, "oxbow_manager_changes_total", COUNTER, "What it changed: homes and copies.") \
	X(MANAGER_REFUSALS, "oxbow_manager_refusals_total", COUNTER, "Changes that were not taken, because something else had changed.") \
	X(MANAGER_UNMET, "oxbow_manager_unmet_volumes", GAUGE, "Volumes that cannot be as they were asked to be; told by the node that leads.") \
	X(POOL_UP, "oxbow_pool_up", GAUGE, "1 if the pool is open and serving.") \
	X(POOL_STATE, "oxbow_pool_state", GAUGE, "Always 1; the label has the state: recovering, open, waiting or closing.") \
	X(POOL_OPENED, "oxbow_pool_opened_total", COUNTER, "How often the pool was opened.") \
	X(POOL_ATTEMPTS, "oxbow_pool_open_attempts_total", COUNTER, "How often opening the pool was tried.") \
	X(POOL_SIZE, "oxbow_pool_size_bytes", GAUGE, "Size of the pool's disk.") \
	X(POOL_DATA, "oxbow_pool_data_bytes", GAUGE, "Space that holds data.") \
	X(POOL_METADATA, "oxbow_pool_metadata_bytes", GAUGE, "Space that holds metadata.") \
	X(POOL_FREE, "oxbow_pool_free_bytes", GAUGE, "Space that is free.") \
	X(POOL_RESERVE, "oxbow_pool_reserve_bytes", GAUGE, "Free space that is kept back so that deleting works.") \
	X(POOL_VOLUMES, "oxbow_pool_volumes", GAUGE, "Volumes in the pool.") \
	X(POOL_SNAPSHOTS, "oxbow_pool_snapshots", GAUGE, "Snapshots in the pool.") \
	X(POOL_LAYERS, "oxbow_pool_layers", GAUGE, "Layers in the pool: heads, snapshots, and what is being merged.") \
	X(POOL_JOURNAL, "oxbow_pool_journal_bytes", GAUGE, "Size of the journal.") \
	X(POOL_JOURNAL_USED, "oxbow_pool_journal_used_bytes", GAUGE, "Journal that a start would replay.") \
	X(POOL_JOURNAL_BLOCKS, "oxbow_pool_journal_blocks_total", COUNTER, "Journal blocks written.") \
	X(POOL_JOURNAL_RECORDS, "oxbow_pool_journal_records_total", COUNTER, "Journal records written.") \
	X(POOL_CHECKPOINTS, "oxbow_pool_checkpoints_total", COUNTER, "Checkpoints written.") \
	X(POOL_FLUSHES, "oxbow_pool_device_flushes_total", COUNTER, "Flushes sent to the device.") \
	X(POOL_DISCARDED, "oxbow_pool_discarded_bytes_total", COUNTER, "Free space given back to the device.") \
	X(POOL_READAHEAD, "oxbow_pool_readahead_bytes_total", COUNTER, "Bytes read by clients from what had been read ahead.") \
	X(POOL_CACHE_USED, "oxbow_pool_cache_used_bytes", GAUGE, "Metadata in memory.") \
	X(POOL_CACHE_MISSES, "oxbow_pool_cache_misses_total", COUNTER, "Metadata pages read from the disk.") \
	X(POOL_RECOVERY, "oxbow_pool_recovery_seconds", GAUGE, "How long the last recovery took.") \
	X(POOL_RECOVERY_RECORDS, "oxbow_pool_recovery_records", GAUGE, "Journal records it replayed.") \
	X(POOL_RECOVERY_REJECTED, "oxbow_pool_recovery_rejected_blocks", GAUGE, "Blocks whose record had arrived and whose data had not.") \
	X(POOL_LIST_DAMAGED, "oxbow_pool_list_damaged", GAUGE, "1 if part of the list of volumes and snapshots is lost.") \
	X(POOL_DAMAGED_VOLUMES, "oxbow_pool_damaged_volumes", GAUGE, "Volumes that are known to miss data.") \
	X(POOL_PAGES_LOST, "oxbow_pool_metadata_pages_lost", GAUGE, "Metadata pages that could not be believed, beside those of volumes' maps.") \
	X(VOLUME_SIZE, "oxbow_volume_size_bytes", GAUGE, "Size of the volume, as clients see it.") \
	X(VOLUME_USED, "oxbow_volume_used_bytes", GAUGE, "Space of the volume and its snapshots in its pool, or in that of each copy.") \
	X(VOLUME_CLIENTS, "oxbow_volume_clients", GAUGE, "How many have the volume open.") \
	X(VOLUME_DAMAGED, "oxbow_volume_damaged", GAUGE, "1 if part of the volume is lost.") \
	X(VOLUME_SNAPSHOTS, "oxbow_volume_snapshots", GAUGE, "Snapshots of the volume; of a mirrored one at its home alone.") \
	X(VOLUME_SNAPSHOT_BYTES, "oxbow_volume_snapshot_bytes", GAUGE, "Space of its snapshots in its pool.") \
	X(VOLUME_SNAPSHOT_TIME, "oxbow_volume_newest_snapshot_timestamp_seconds", GAUGE, "When its newest snapshot was taken, since 1970.") \
	X(VOLUME_OPS, "oxbow_volume_ops_total", COUNTER, "Requests carried out.") \
	X(VOLUME_BYTES, "oxbow_volume_bytes_total", COUNTER, "Bytes of the requests carried out.") \
	X(VOLUME_ERRORS, "oxbow_volume_errors_total", COUNTER, "Requests that failed.") \
	X(VOLUME_IN_FLIGHT, "oxbow_volume_in_flight", GAUGE, "Requests under way.") \
	X(VOLUME_HELD, "oxbow_volume_held_total", COUNTER, "Requests that waited for the volume's limits.") \
	X(VOLUME_HELD_SECONDS, "oxbow_volume_held_seconds_total", COUNTER, "How long they waited, together.") \
	X(VOLUME_LATENCY, "oxbow_volume_latency_seconds", HISTOGRAM, "Time from request to answer, without what limits held it.") \
	X(MIRROR_STATE, "oxbow_mirror_state", GAUGE, "Always 1; the label has what is on record of a mirrored volume: creating, adopting, live or deleting.") \
	X(MIRROR_SERVES, "oxbow_mirror_serves", GAUGE, "1 if the mirrored volume serves; 0: it waits.") \
	X(MIRROR_EPOCH, "oxbow_mirror_epoch", GAUGE, "Epoch of its view; it grows when a copy comes or goes, or another engine takes over.") \
	X(MIRROR_INTENTS, "oxbow_mirror_intents", GAUGE, "Regions that are being written.") \
	X(MIRROR_UNSETTLED, "oxbow_mirror_unsettled_regions", GAUGE, "Regions that are compared between copies before they are read.") \
	X(MIRROR_HELD, "oxbow_mirror_held_requests", GAUGE, "Requests that wait because it does not serve.") \
	X(MIRROR_HOLDS, "oxbow_mirror_holds_total", COUNTER, "How often requests were held.") \
	X(SCRUB_DONE, "oxbow_scrub_done_bytes", GAUGE, "Compared by the present scrub, or the last.") \
	X(SCRUB_SIZE, "oxbow_scrub_size_bytes", GAUGE, "What that scrub has to compare.") \
	X(SCRUB_DIFFERED, "oxbow_scrub_differed_bytes", GAUGE, "What it found to differ between copies.") \
	X(SCRUB_REPAIRED, "oxbow_scrub_repaired_bytes", GAUGE, "What it repaired.") \
	X(COPY_ROLE, "oxbow_copy_role", GAUGE, "Always 1; the label has what the copy is: member, joining or absent.") \
	X(COPY_MEMBER, "oxbow_copy_member", GAUGE, "1 if the copy is in sync.") \
	X(COPY_ANSWERS, "oxbow_copy_answers", GAUGE, "1 if the copy answers.") \
	X(COPY_FILL_DONE, "oxbow_copy_fill_done_bytes", GAUGE, "Gone through by its filling: copied, or found equal.") \
	X(COPY_FILL_SIZE, "oxbow_copy_fill_size_bytes", GAUGE, "What that filling has to go through.") \
	X(COPY_FILLED, "oxbow_copy_filled_bytes", GAUGE, "Bytes that its last filling moved.") \
	X(COPY_COMPARED, "oxbow_copy_compared_bytes", GAUGE, "Bytes that its last filling compared.") \
	X(JOBS, "oxbow_jobs", GAUGE, "Background jobs under way.") \
	X(JOB_DONE, "oxbow_job_done_bytes", GAUGE, "What they have done.") \
	X(JOB_SIZE, "oxbow_job_size_bytes", GAUGE, "What they have to do in all.") \
	X(NVME_CONNECTIONS, "oxbow_nvme_connections", GAUGE, "NVMe/TCP connections, one a queue.") \
	X(NVME_CONTROLLERS, "oxbow_nvme_controllers", GAUGE, "Associations of hosts with volumes or discovery.") \
	X(NVME_ACCEPTED, "oxbow_nvme_accepted_total", COUNTER, "Connections accepted.") \
	X(NVME_REFUSED, "oxbow_nvme_refused_total", COUNTER, "Connections beyond the limit.") \
	X(NVME_DROPPED, "oxbow_nvme_dropped_total", COUNTER, "Connections ended for breaking the protocol or its pace.") \
	X(NVME_COMMANDS, "oxbow_nvme_commands_total", COUNTER, "Commands received.") \
	X(NVME_ERRORS, "oxbow_nvme_errors_total", COUNTER, "Commands answered with an error.") \
	X(NVME_HOSTS_REFUSED, "oxbow_nvme_hosts_refused_total", COUNTER, "Hosts refused by a volume's list.") \
	X(NVME_PROVED, "oxbow_nvme_authentications_total", COUNTER, "Queues whose host proved its secret.") \
	X(NVME_UNPROVED, "oxbow_nvme_authentications_failed_total", COUNTER, "Proofs of a secret that were wrong.") \
	X(ATTACHMENT_UP, "oxbow_attachment_up", GAUGE, "1 if this node's host has the disk that it is to have.") \
	X(HOST_IO_QUEUES, "oxbow_nvme_host_io_queues", GAUGE, "I/O queues between a host and a volume.") \
	X(HOST_IS_REGISTRANT, "oxbow_nvme_host_is_registrant", GAUGE, "1 if the host is registered for a reservation.") \
	X(HOST_IS_HOLDER, "oxbow_nvme_host_is_holder", GAUGE, "1 if the host holds the volume's reservation.") \
	X(NBD_CONNECTIONS, "oxbow_nbd_connections", GAUGE, "NBD connections.") \
	X(NBD_ACCEPTED, "oxbow_nbd_accepted_total", COUNTER, "Connections accepted.") \
	X(NBD_REFUSED, "oxbow_nbd_refused_total", COUNTER, "Connections beyond the limit.") \
	X(NBD_DROPPED, "oxbow_nbd_dropped_total", COUNTER, "Connections ended for breaking the protocol or its pace.") \
	X(NBD_REQUESTS, "oxbow_nbd_requests_total", COUNTER, "Requests received.") \
	X(PROCESS_RESIDENT, "process_resident_memory_bytes", GAUGE, "Resident memory.") \
	X(PROCESS_VIRTUAL, "process_virtual_memory_bytes", GAUGE, "Virtual memory.") \
	X(PROCESS_CPU, "process_cpu_seconds_total", COUNTER, "User and system time.") \
	X(PROCESS_FDS, "process_open_fds", GAUGE, "Open file descriptors.") \
	X(PROCESS_THREADS, "process_threads", GAUGE, "Threads.") \
	X(PROCESS_START, "process_start_time_seconds", GAUGE, "Start, since 1970.")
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

/* Sorts, prints, and frees what is in it. Touches nothing else: for a worker thread. */
void metrics_format(struct metrics *m, struct text *out);

#endif
