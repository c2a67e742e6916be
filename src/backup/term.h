/*
 * term.h: which cluster may change a volume's backups, where several have a volume with that id (F1).
 *
 * A backup says under which term it was made in the option "term=NUMBER@CLUSTER.TAG[+SOURCE]". A promotion takes the next number. The log's term is the
 * highest of its complete backups. Term 1 is that of whoever has never promoted the volume, so it belongs to no cluster in particular.
 * All functions are pure.
 */
#ifndef OXBOW_BACKUP_TERM_H
#define OXBOW_BACKUP_TERM_H

#include "backup/target.h"

#define TERM_CLUSTER_SIZE 21
#define TERM_TEXT_SIZE	  (9 + 1 + TERM_CLUSTER_SIZE + 9 + 9)

/* The origins of the backups that a demotion and a promotion make. */
#define BACKUP_ORIGIN_HAND_OVER "hand-over"
#define BACKUP_ORIGIN_TAKE_OVER "take-over"
/* In a demotion's backup. It becomes 1 once the volume takes no more writes, and has none that this backup lacks (F2). */
#define BACKUP_OPTION_HANDED_OVER "handed_over"

/* In a promotion's record: the volume was promoted at a later restore point, so this has older data than the volume. */
#define BACKUP_OPTION_BEFORE_POINTS "before_points"

/* Zeroed memory is no term, which may do what term 1 may. */
struct term {
	uint32_t number;
	uint32_t tag;			 /* tells apart two promotions that took one number */
	char cluster[TERM_CLUSTER_SIZE]; /* for people */
	uint32_t source; /* term_source_of the backup that a standby was promoted at; 0: none */
};

/* `cluster` is any text, which is shortened and made printable. */
struct term term_new(uint32_t number, const char *cluster, uint32_t tag);
/* What is not valid is no term. */
struct term term_parse(const char *text);
char *term_format(const struct term *term, char out[TERM_TEXT_SIZE]);
/* The term carries it, because retention soon deletes the backups of a move. */
uint32_t term_source_of(const struct uuid *backup_id);
bool term_equal(const struct term *a, const struct term *b);
/* May the holder of `own` change a log that has the term `log`? */
bool term_may_write(const struct term *own, const struct term *log);

struct term term_of_backup(const struct backup_info *backup);
/* For each backup of a volume in turn, starting from no term: leaves the log's. */
void term_raise(struct term *log, const struct backup_info *backup);
struct term term_of_list(const struct backup_list *list);

/* Was it made by a demotion or a promotion? */
bool backup_is_of_move(const struct backup_info *backup);
/* Has it the state in which the volume moved? Not if that was a restore point's, or if the volume was taken back while in use. */
bool backup_is_instant_of_move(const struct backup_info *backup);
bool backup_is_handed_over(const struct backup_info *backup);

#endif
