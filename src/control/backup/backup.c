/* backup.c: the node's backup service: its state and its kinds of job. See backup.h. */
#include "control/backup/backup_impl.h"
#include "control/backup/recovery_read.h"

#include "control/backup/backup_history.h"
#include "control/backup/backup_term.h"

struct backups *backups_new(struct node *n)
{
	struct backups *b = mem_zalloc(sizeof(*b));
	b->node = n;
	fmutex_init(&b->survey.lock);
	list_init(&b->senders);
	list_init(&b->point_targets);
	b->inventories = (struct backup_inventories){.known = js_object(), .told = js_object()};
	node_superseded_source_set(n, term_taken);
	b->keys = target_key_cache_new();
	b->jobs = job_service_new(n);
	jobs_kind_add(b->jobs,
		      &(struct job_kind){"backup", b, backup_job_run, backup_job_finish, .is_routine = true});
	jobs_kind_add(b->jobs, &(struct job_kind){"verify", b, verify_job_run, .is_routine = true});
	jobs_kind_add(b->jobs, &(struct job_kind){"check", b, check_job_run, .is_routine = true});
	jobs_kind_add(b->jobs, &(struct job_kind){"collect", b, collect_job_run, .is_routine = true});
	return b;
}

void backups_start(struct backups *b, struct objects_factory *factory)
{
	b->factory = factory;
	b->started_wall_ns = rt_wall_ns(node_rt(b->node));
	job_service_start(b->jobs);
	last_cleanup_start(b);
	checks_start(b);
	history_upkeep_start(b);
	terms_start(b);
	tidying_start(b);
	point_beats_start(b);
}

void backups_free(struct backups *b)
{
	job_service_free(b->jobs);
	point_senders_free(b);
	point_beats_free(b);
	target_key_cache_free(b->keys);
	js_free(b->survey.claims);
	recovery_volumes_free(b->survey.facts, b->survey.fact_count);
	js_free(b->roster.copy);
	js_free(b->unread_terms);
	js_free(b->inventories.known);
	js_free(b->inventories.told);
	js_free(b->untidy);
	free(b);
}

struct node *backups_node(const struct backups *b)
{
	return b->node;
}

struct jobs *backups_jobs(const struct backups *b)
{
	return b->jobs;
}
