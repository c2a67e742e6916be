/*
 * conditions.h: the one place where Oxbow judges itself. 'oxbow status', notifications, the ping, the console and the metric
 * oxbow_cluster_condition all show the list that comes out of here.
 *
 *     a row        of the table in table.c: what can be wrong, how bad it is, and what to tell a person
 *     a finding    a row that holds for one object now. A row's sentences, filled in
 *     a condition  the findings that have one cause. The worst speaks for them, and the others are its "details"
 *
 *     each node's watch -> finding_add() -+
 *     the cluster's health ---------------+-> health_findings() -+
 *     schedules and backups -> finding_add() --------------------+-> conditions_set()
 *
 * docs/openapi.json has the fields of a condition. These are pure functions of JSON and the time. Their input may come from another node.
 */
#ifndef OXBOW_CONTROL_CONDITIONS_CONDITIONS_H
#define OXBOW_CONTROL_CONDITIONS_CONDITIONS_H

#include "control/js.h"

enum severity {
	SEVERITY_ADVICE = 1, /* is only shown */
	SEVERITY_PLANNED,    /* from here on, 'oxbow status --check' fails */
	SEVERITY_WARNING,    /* from here on, a message is sent and the ping stops */
	SEVERITY_ERROR,
	SEVERITY_CRITICAL, /* also any condition that has stopped a volume */
};

/* In the texts, {node}, {pool}, {volume}, {name}, {amount} and {detail} stand for those members of a finding. */
struct condition_row {
	const char *name;
	enum severity severity;
	uint32_t hold_s; /* for how long it must have lasted */
	/* Its section of docs/troubleshooting.md, and then any further Prometheus alerts that it stands for. */
	const char *sections;
	const char *cause; /* findings with the same one become one condition */
	const char *message, *impact;
	const char *advice, *command; /* a sentence, which the command completes if there is one */
};
extern const struct condition_row condition_table[];
extern const size_t condition_table_count;

/* Texts may be NULL. */
struct finding {
	const char *row;
	uint64_t since_wall_ns; /* 0: not known; then its row has no hold */
	const char *node, *pool, *volume, *volume_id, *name, *amount, *detail;
	const struct js *volumes; /* that it affects, as in the health's "causes" */

	/* In place of the row's, where the object knows better. */
	enum severity severity;
	const char *cause, *advice, *command;
};

/* The bound is for each row, so that thousands of volumes with one fault hide no other. */
#define CONDITION_ROWS_MAX  128u
#define FINDINGS_OF_ROW_MAX 512u
struct findings {
	struct js *list;
	uint64_t wall_ns;    /* now */
	uint16_t of_row_max; /* [FINDINGS_OF_ROW_MAX] */
	uint16_t of_row[CONDITION_ROWS_MAX];
};
/* Does nothing if it has not lasted for its row's hold. */
void finding_add(struct findings *all, const struct finding *f);
/* Replaces the advice of that row's findings so far. */
void findings_advise(struct findings *all, const char *row, const char *advice, const char *command);
/* The first with that cause that is more than advice, or NULL. */
const struct js *finding_of_cause(const struct findings *all, const char *cause);
#define FIND(all, ...) finding_add(all, &(struct finding){__VA_ARGS__})

/* Adds what follows from an answer to GET /v1/health/cluster, and the nodes' own findings, which may be NULL. */
void health_findings(struct findings *all, const struct js *health, const struct js *watched);
/* Adds those of elements of GET /v1/attachments. */
void attachment_findings(struct findings *all, const struct js *attachment);

/* Sets the health's "conditions", "stopped", "needs_attention" and "needs_person". */
void conditions_set(struct js *health, const struct findings *all);

/* "3 days": rounded to one unit. */
#define AGE_TEXT_SIZE 32
char *age_format(uint64_t ns, char text[AGE_TEXT_SIZE]);

#endif
