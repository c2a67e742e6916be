/*
 * mutant.h: the switches of the planted bugs, and the names of those that have one.
 *
 * The bugs are the patches in tests/planted. Only the patched copies of the product's sources use MUTANT(n), and one bug is on at a time.
 * pool/pool_mutants.c and cluster/cluster_mutants.c say what each plain number is.
 */
#ifndef OXBOW_SIM_MUTANT_H
#define OXBOW_SIM_MUTANT_H

extern unsigned mutant_active; /* 0: none */
#define MUTANT(n) (mutant_active == (n))

/* The store: checksums. sim/pool/pool_checksum_test.c catches them. */
enum {
	CHECKSUM_MUTANT_REPAIR_UNCHECKED = 2507,
	CHECKSUM_MUTANT_READ_UNVERIFIED,
	CHECKSUM_MUTANT_ACCEPTS_ANY_BYTES,
};

/* The store: runs on a disk that seeks slowly, for hard_disk_sim_test and pool_runs_test. */
enum {
	RUN_MUTANT_PASSED_OVER = 2801,
	RUN_MUTANT_NEVER_ENDS,
	RUN_MUTANT_TAKES_LAST_SPACE,
	RUN_MUTANT_NEVER_GIVES_WAY,
};

/* The store: importing format 3, for pool_import_test. */
enum {
	IMPORT_MUTANT_TRUSTS_FIRST_WRITE = 2901,
	IMPORT_MUTANT_DOUBT_KEEPS_CHECKSUM,
	IMPORT_MUTANT_DAMAGE_IS_INTERRUPTED,
	IMPORT_MUTANT_IGNORES_CHECKSUM_JOURNAL,
	IMPORT_MUTANT_REPLICA_READS_INTERRUPTED,
	IMPORT_MUTANT_FORGETS_SHARING,
	IMPORT_MUTANT_FREES_USED_BLOCKS,
	IMPORT_MUTANT_FREES_NEEDED_TABLE,
	IMPORT_MUTANT_ONE_SUPERBLOCK,
};

/* The mirror. sim/cluster/cluster_mutants.c describes each. */
enum {
	MUTANT_CACHE_WITHOUT_LOCAL_REPLICA = 310,
	MUTANT_RESYNC_NOT_FLUSHED,
	MUTANT_POWER_ORDER_NOT_KEPT,
	MUTANT_STALE_REPLICA_TRUSTED,
	MUTANT_OFFLINE_ROLLBACK_UNSEEN,
	MUTANT_RESTORED_VIEW_TRUSTED,
	MUTANT_INTENT_OF_FIRST_REGION_ONLY,
	MUTANT_REBUILD_OFFSET_32_BITS,
	MUTANT_STALLED_REPLICA_KEPT = 330,
	MUTANT_STALLED_REPLICA_NOT_BACKED_OFF,
	MUTANT_RESYNC_WITHOUT_MAJORITY = 2520,
};

/* Shared connections. sim/cluster/cluster_mutants.c describes each. */
enum { MUTANT_OPEN_OVERTAKES_OLDER_COMMANDS = 350, MUTANT_LATE_ATTACH_ACCEPTED };

/* Health reports. sim/nodes/nodes_mutants.c describes each. */
enum {
	MUTANT_STALL_NOT_REPORTED = 400,
	MUTANT_METASTORE_BLAMED,
	MUTANT_FULL_POOL_NOT_REPORTED,
	MUTANT_METRIC_ALWAYS_HEALTHY,
};

/* The manager. sim/nodes/nodes_mutants.c describes each. */
enum {
	MUTANT_NO_FAIL_OVER = 420,
	MUTANT_PRIMARY_KEEPS_MOVING,
	MUTANT_DRAIN_IGNORED,
};

/* Replicated volumes and detours. sim/nodes/nodes_mutants.c describes each. */
enum {
	MUTANT_WRONG_NODE_TAKES_OVER = 440,
	MUTANT_RETURN_WITHOUT_PAUSE,
	MUTANT_NO_DETOUR,
	MUTANT_PRIMARY_NOT_LEARNED,
	MUTANT_NO_TAKE_OVER,
	MUTANT_STEP_NEVER_DUE = 460, /* plus an enum keeper_step */
};

/* The backup repository, for repo_sim_test. */
enum {
	MUTANT_LOG_RECORD_OVERWRITTEN = 900,
	MUTANT_DOUBT_TAKEN_FOR_SUCCESS,
	MUTANT_UPLOADS_NOT_AWAITED,
	MUTANT_CLOSED_SESSION_COMPLETES,
	MUTANT_OTHER_SNAPSHOT_RESUMED,
	MUTANT_HOLES_NOT_CLEARED,
	MUTANT_DAMAGE_INHERITED,
	MUTANT_OPEN_SESSION_COLLECTED,
	MUTANT_NEWER_SESSION_COLLECTED,
	MUTANT_BASE_NOT_PINNED,
	MUTANT_UNREADABLE_INDEX_IGNORED,
	MUTANT_CLOSED_REWRITE_COMMITS,
	MUTANT_READER_KEEPS_OLD_ROOT,
	MUTANT_OLD_TERM_BEGINS,
	MUTANT_OLD_TERM_COMPLETES,
	MUTANT_OLD_TERM_DELETES,
};

/* Holds on writes, for group_sim_test. */
enum {
	HOLD_MUTANT_NEVER_ENDS = 2001,
	HOLD_MUTANT_EXPIRY_UNNOTICED,
	HOLD_MUTANT_SURVIVES_MOVE,
	HOLD_MUTANT_WAITS_FOR_LATER,
	HOLD_MUTANT_ENDS_ALL,
};

/* Group snapshots, for group_sim_test. */
enum {
	GROUP_MUTANT_NO_BARRIER = 2011,
	GROUP_MUTANT_INTACT_ONLY_BEFORE,
	GROUP_MUTANT_NO_CLEANUP,
	GROUP_MUTANT_DISCARD_OVERTAKES_SEAL,
};

/* Backup jobs, for backup_sim_test. */
enum {
	BACKUP_MUTANT_MISSES_ZEROES = 2301,
	JOB_MUTANT_STAYS,
	BACKUP_MUTANT_SNAPSHOTS_STAY,
	BACKUP_MUTANT_RESUMED_IS_DONE,
};

/* Restores, for restore_sim_test. */
enum {
	INCOMPLETE_MUTANT_IS_SERVED = 2401,
	RESTORE_MUTANT_CHECKPOINT_AHEAD,
	RESTORE_MUTANT_SKIPS_ZEROES,
	RESTORE_MUTANT_KEEPS_PARTIAL,
};

/* Instant restores, for instant_sim_test. */
enum {
	INSTANT_MUTANT_WRITE_KEEPS_ZEROES = 2451,
	INSTANT_MUTANT_ZERO_WITHOUT_TOMBSTONES,
	INSTANT_MUTANT_FETCH_OVERWRITES,
	INSTANT_MUTANT_NO_RANGE_LOCK,
	INSTANT_MUTANT_POSITION_NOT_STORED,
	INSTANT_MUTANT_TRUSTS_LATER_POSITION,
	INSTANT_MUTANT_FORGETS_OLD_TOMBSTONES,
	INSTANT_MUTANT_ABSENT_IS_A_HOLE,
	INSTANT_MUTANT_DAMAGE_IS_ZEROES,
	INSTANT_MUTANT_LOSES_WRITTEN_BLOCKS,
	INSTANT_MUTANTS_END
};

/* Schedules, for schedule_sim_test. */
enum {
	SCHEDULE_MUTANT_REPEATED_HOUR_RUNS_TWICE = 2601,
	SCHEDULE_MUTANT_SKIPPED_HOUR_NEVER_RUNS,
	SCHEDULE_MUTANT_REMEMBERS_ONE_RUN,
	SCHEDULE_MUTANT_TRUSTS_FUTURE_RUN,
	SCHEDULE_MUTANT_NO_CATCH_UP,
	SCHEDULE_MUTANT_CLAIM_NOT_RESUMED,
	SCHEDULE_MUTANT_RESUMES_AS_NEW_RUN,
	SCHEDULE_MUTANT_FAIL_OVER_UNNOTICED,
	SCHEDULE_MUTANT_OWNS_BY_NAME,
	SCHEDULE_MUTANT_FUTURE_COUNTS_AS_NEWEST,
	SCHEDULE_MUTANT_UNBOUNDED,
};

/* Restore points, for points_sim_test. */
enum {
	POINT_MUTANT_ZEROES_LEFT_OUT = 2701,
	POINT_MUTANT_DATED_EARLY,
	POINT_MUTANT_REVERT_UNDOES_NOTHING,
	POINT_MUTANT_POSITION_NOT_SOUGHT,
	POINT_MUTANT_SNAPSHOTS_PILE_UP,
	POINT_MUTANT_LOW_POOL_UNNOTICED,
};

/* Restores and moves between sites, for oxbow-sim --sites. */
enum {
	SITE_MUTANT_POINT_MISDATED = 5101,
	SITE_MUTANT_NEXT_POINT_CHOSEN,
	SITE_MUTANT_POINTS_STOP,
	SITE_MUTANT_OTHER_CLAIM_IGNORED,
	SITE_MUTANT_MEMBER_NOT_AWAITED,
	SITE_MUTANT_GROUP_TAKES_TURNS,
	SITE_MUTANT_LATE_WRITE_UNSEEN,
	SITE_MUTANT_DIVERGED_HIDDEN,
	SITE_MUTANT_VOLUME_LEFT_OUT,
	SITE_MUTANT_NAME_NOT_FOLLOWED,
	SITE_MUTANT_POINT_LACKS_BLOCK,
	SITE_MUTANT_CHANGED_IS_VOUCHED_FOR,
	SITE_MUTANT_NOBODY_BARRED,
	SITE_MUTANT_LOSS_UNASKED,
	SITE_MUTANT_NO_LAG,
	SITE_MUTANT_FULL_IS_FINAL,
	SITE_MUTANT_DRY_RUN_DEMOTES,
	SITE_MUTANT_DRY_RUN_ACCEPTS_LOSS,
	SITE_MUTANT_SECOND_TIME_IGNORED,
};

/* Helpers, and reads into a request's buffer, for helpers_test. */
enum {
	HELPER_MUTANT_HELPS_ALWAYS = 4601,
	HELPER_MUTANT_SMALL_MACHINE,
	HELPER_MUTANT_OCCUPIED_HELPS,
	HELPER_MUTANT_HELPS_SEVERAL,
	HELPER_MUTANT_HELP_NOT_BOOKED,
	HELPER_MUTANT_VISIT_FOR_EACH_RECEIVE,
	HELPER_MUTANT_DEADLINE_UNSEEN,
	HELPER_MUTANT_READ_UNVERIFIED,
	HELPER_MUTANT_FAILURE_IGNORED,
	HELPER_MUTANT_HANG_UNSEEN,
	LOAN_MUTANT_NEVER_BORROWED,
	LOAN_MUTANT_NOT_SPOILED,
	LOAN_MUTANT_SPOILED_IS_READ_INTO,
};

/* The metastore has a switch of its own, for meta_mutants_test. */
enum meta_mutant {
	META_NO_MUTANT,
	META_MUTANT_WATCH_SKIPS,   /* a watch that was cut goes on with what is new, not with where it was */
	META_MUTANT_WATCH_REPEATS, /* or with the last one again */
	META_MUTANT_WATCH_GAP,	   /* a watch is not told that history was compacted under it */
	META_MUTANT_WATCH_SPLITS,  /* the changes of one revision come in two batches */
	META_MUTANT_COMPARES_VALUE, /* a compare looks at the value, so that there and back again is no change */
	META_MUTANT_COMPARES_FIRST,   /* only the first compare counts */
	META_MUTANT_TXN_TEARS,	      /* the first write is done before the last compare is looked at */
	META_MUTANT_LEASE_KEEPS_KEYS, /* a lease ends and its keys stay */
	META_MUTANT_LEASE_IS_SHORT,   /* a lease ends before the time its holder was told */
	META_MUTANT_LEASE_STICKS,     /* a key put again without its lease still vanishes with it */
	META_MUTANT_DOUBT_IS_NO, /* what was answered in doubt and is not there when read counts as not done */
	META_MUTANT_DOUBT_IS_YES,    /* what was answered in doubt counts as done */
	META_MUTANT_PAGE_IS_NEW,     /* the second page is of now, not of the revision of the first */
	META_MUTANT_READ_IS_OLD,     /* reads are answered from the past */
	META_MUTANT_COMPACTS_LIVE,   /* compaction forgets the value that is current */
	META_MUTANT_NO_SYNC,	     /* the SQLite form answers before the disk has it */
	META_MUTANT_LEASE_FORGOTTEN, /* and knows nothing of leases after a start */
	META_MUTANT_ETCD_RESENDS,    /* the etcd form sends a change again when its connection breaks */
	META_MUTANT_ETCD_LOST_IS_NO, /* or counts one that was not answered as not done */
	META_MUTANT_COUNT
};
extern enum meta_mutant meta_mutant_active;
#define META_MUTANT(name) (meta_mutant_active == META_MUTANT_##name)

#endif
