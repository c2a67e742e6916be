/* restore_promotion_facts.h: what the plan needs to know of the standbys of one target: what their sources have there, and what they hold. */
#ifndef OXBOW_CONTROL_RESTORE_RESTORE_PROMOTION_FACTS_H
#define OXBOW_CONTROL_RESTORE_RESTORE_PROMOTION_FACTS_H

#include "control/restore/restore_promotion.h"

struct promotion_member {
	struct job job;	  /* its standby's, or what one would have */
	struct js *group; /* as in restore_group.c, by the last listing */
	bool is_selected, is_listed;
	char cluster[BACKUP_NAME_SIZE]; /* that writes its backups, or "" */
	struct node_why doubt;		/* why the target may lack its newest data; or without a message */
};

struct promotion_facts {
	struct restores *restores;
	char target[POOL_NAME_MAX + 1]; /* "": not known */
	struct recovery_request request;
	char instant[BACKUP_NAME_SIZE]; /* that request.backup may come to point to */
	struct job_run *run;		/* of the first member, if that one asks */
	const struct promotion_limits *limits;
	/* The selected ones come first. Volumes beyond member_count have no standby here. */
	struct promotion_member *members;
	struct recovery_volume *volumes;
	size_t member_count, count;
	struct js *inventories;
	int target_error; /* then they have only what they hold */
	struct node_why target_why;
};

/* Takes `job`. Does not suspend. */
void promotion_facts_select(struct promotion_facts *f, struct job *job, bool is_alone);
/* Adds the other members of their groups, and all contents. Suspends, and needs a big stack. */
void promotion_facts_gather(struct promotion_facts *f, bool is_offline);
void promotion_facts_free(struct promotion_facts *f);

#endif
