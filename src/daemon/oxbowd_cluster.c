/* oxbowd_cluster.c: the cluster that this node is one of, or is to be: coming, going, and who of its etcd answers. */
#include "oxbowd_meta.h"

#include "control/meta/meta_guard.h"
#include "control/meta/meta_move.h"

#include <stdio.h>

const char *cluster_secret(void)
{
	const char *given = metastore.options->cluster_secret;
	return given ? given : metastore.ticket.secret;
}

static int refused(char *words, int err, const char *sentence)
{
	snprintf(words, NODE_WORDS_SIZE, "%s", sentence);
	return err;
}

/* ---- coming ------------------------------------------------------------------------------------------------------------- */

/* The etcd of the ticket, before anything is given up for it. */
static int etcd_check(const struct ticket *ticket, bool is_new, char *words)
{
	struct uuid id;
	struct meta *etcd;
	bool is_whole;
	if (etcd_is_in_the_clear(ticket->endpoints))
		return refused(words, OXE_INVAL, ETCD_IN_THE_CLEAR);
	int err = metastore_ticket_open(rt_current(), ticket, &etcd, words);
	if (err)
		return err;
	err = meta_cluster_look(etcd, &id, &is_whole);
	if (!err && !uuid_equal(&id, &ticket->id))
		err = refused(words, OXE_EXISTS, "that etcd belongs to another cluster");
	else if (err == OXE_EXISTS)
		refused(words, err, "that etcd is already used by daemons started with --metastore");
	else if (err == OXE_NOENT)
		err = is_new ? 0
			     : refused(words, err,
				       "the join token's etcd contains no cluster: was its data lost?");
	else if (err)
		metastore_say(etcd, words);
	meta_close(etcd);
	return err;
}

static int cluster_join(struct meta *m, const char *text, bool is_new, struct uuid *id, char *words)
{
	struct ticket ticket;
	int err = ticket_read(text, &ticket);
	words[0] = metastore.refusal[0] = '\0';
	if (err)
		return refused(words, err,
			       err == OXE_VERSION ? "the join token was created by a newer version of Oxbow"
						  : "the join token is invalid or incomplete");
	*id = ticket.id;
	bool is_there = metastore.etcd && metastore.ticket.name && uuid_equal(&metastore.ticket.id, id);
	if (metastore.etcd && !is_there)
		err = refused(words, OXE_EXISTS,
			      metastore.ticket.name
				      ? "this node is in another cluster; run 'oxbow cluster leave' first"
				      : "this node already uses an etcd through --metastore");
	if (!err && !is_there)
		err = etcd_check(&ticket, is_new, words);
	if (!err && !is_there) {
		const struct uuid move = rt_random_uuid(rt_current());
		err = meta_move_order(meta_guard_inner(m), &move, text + strspn(text, " \t\r\n"));
	}
	ticket_free(&ticket);
	return err;
}

/* ---- going ----------------------------------------------------------------------------------------------------------------- */

static int cluster_leave(char *words)
{
	struct meta *file;
	struct meta_move move;
	words[0] = '\0';
	if (!metastore.etcd || !metastore.ticket.name)
		return refused(words, OXE_NOENT, "this node is not in a cluster");
	if (metastore.options->metastore)
		return refused(words, OXE_UNSUPPORTED,
			       "other daemons on this machine share the --metastore file");
	int err = metastore_file_open(rt_current(), &file, words);
	if (err)
		return err;
	err = meta_move_look(file, &move);
	if (!err)
		err = meta_move_undo(file, &move);
	meta_move_free(&move);
	metastore_file_close(file);
	if (!err)
		ticket_free(&metastore.ticket);
	nvmf_secret_changed();
	return err == OXE_NOENT ? 0 : err;
}

/* ---- looking ------------------------------------------------------------------------------------------------------------------ */

static void cluster_look(struct node_cluster *out)
{
	struct meta_etcd_member members[META_ETCD_MEMBERS_MAX];
	static_assert(META_ETCD_MEMBERS_MAX <= NODE_CLUSTER_MEMBERS_MAX, "there is room for all");
	*out = (struct node_cluster){.id = metastore.ticket.id,
				     .name = metastore.ticket.name ? metastore.ticket.name : "",
				     .refusal = metastore.refusal,
				     .has_etcd = metastore.etcd != NULL};
	if (!metastore.etcd)
		return;
	out->member_count = meta_etcd_members(metastore.etcd, members);
	for (size_t i = 0; i < out->member_count; i++)
		out->members[i] = (struct node_cluster_member){members[i].endpoint, members[i].answers,
							       members[i].is_leader, members[i].words};
}

static char *cluster_ticket(void)
{
	return metastore.ticket.name ? ticket_text(&metastore.ticket) : NULL;
}

const struct node_cluster_platform cluster_platform = {.join = cluster_join,
						       .leave = cluster_leave,
						       .look = cluster_look,
						       .ticket = cluster_ticket,
						       .secret = cluster_secret};
