/* health_output.h: the daemon's "health" and "status" members as text, and which part of the cluster a command looks at. */
#ifndef OXBOW_CLI_HEALTH_OUTPUT_H
#define OXBOW_CLI_HEALTH_OUTPUT_H

#include "oxbow_verbs.h"

/* Tables show the whole cluster. Output for scripts (-o json, -q) does only with --all. */
bool lists_whole_cluster(const struct cli *cli);
/* GET with all=true added to the query. Takes `target`; any status is returned. */
struct answer daemon_get_all(struct cli *cli, char *target);
/* The answer, if it is a success; else the program ends. */
struct answer answer_checked(const struct cli *cli, struct answer answer);
/* Sorts the list under `key` by two text members. */
void list_sort(struct js *body, const char *key, const char *first, const char *second);
/* A remark for each pool in the answer's "left_out". */
void left_out_remark(const struct cli *cli, const struct js *body);

/* What a volume's condition holds up until a person acts. */
enum held_up { HOLDS_REBUILD = 1, HOLDS_REMOVAL = 2, HOLDS_REQUESTS = 4 };
/* The volume's first condition that holds up one of `what`; NULL: there is none. Only its primary knows those of the last two. */
const struct js *obstacle_of(const struct js *volume, unsigned what);

/* "21:18:06 CET", with the date unless it is today's. */
void clock_add(struct text *out, const struct js *time);
/* "unknown" if the object has none. */
const char *health_of(const struct js *object);
/* "2/3 (41%)" */
void replica_count_add(struct text *out, const struct js *volume);
/* "2 of 3 replicas are in sync", "its primary, node-c, is unreachable (since 21:18:06)" */
void cause_add(struct text *out, const struct js *volume);
/* "offline since 21:18:06 (node unreachable)", of one of status.replicas */
void replica_state_add(struct text *out, const struct js *replica);
/* Appends the line, with a capital letter, unless it is empty. Leaves it empty. */
void line_push(struct js *lines, struct text *line);
/* What Oxbow will do and what the user can do, a sentence a line; the caller frees the array. */
struct js *outlook_lines(const struct js *volume);
/* A line and a hint for each limit at which requests wait. */
void delays_print(const struct js *delays);

#endif
