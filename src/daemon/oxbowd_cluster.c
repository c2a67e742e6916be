/* oxbowd_cluster.c: the cluster that this node is one of, or is to be: coming, going, and who of its etcd answers. */
#include "oxbowd_meta.h"

#include "control/meta/meta_guard.h"
#include "control/meta/meta_move.h"
#include "daemon/etcd/managed.h"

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

static int ticket_parse(const char *text, struct ticket *out, char *words)
{
	int err = ticket_read(text, out);
	words[0] = metastore.refusal[0] = '\0';
	if (err)
		return refused(words, err,
			       err == OXE_VERSION ? "the join token was created by a newer version of Oxbow"
						  : "the join token is invalid or incomplete");
	return 0;
}

static int cluster_join(struct meta *m, const char *text, bool is_new, struct uuid *id, char *words)
{
	struct ticket ticket;
	if (metastore.options->kube.server)
		return refused(words, OXE_EXISTS,
			       "this node is in the cluster of its Kubernetes namespace, which needs no init "
			       "or join");
	int err = ticket_parse(text, &ticket, words);
	if (err)
		return err;
	*id = ticket.id;
	err = metastore.etcd
		      ? refused(words, OXE_EXISTS, "this node already uses an etcd through --metastore")
		      : etcd_check(&ticket, is_new, words);
	if (!err) {
		const struct uuid move = rt_random_uuid(rt_current());
		err = meta_move_order(meta_guard_inner(m), &move, text + strspn(text, " \t\r\n"));
	}
	ticket_free(&ticket);
	return err;
}

/* ---- new endpoints and certificates ---------------------------------------------------------------------------------------- */

#define IN_ANOTHER "this node is in another cluster; run 'oxbow cluster leave' first"

static bool is_same(const char *a, const char *b)
{
	return a && b ? strcmp(a, b) == 0 : a == b;
}

/* Does the etcd in use still respond, with none of its members among these? Then they may be a copy of it, and the nodes would be split between two. */
static bool leaves_a_running_etcd(const char *endpoints)
{
	struct meta_etcd_member members[META_ETCD_MEMBERS_MAX];
	size_t count = metastore.etcd ? meta_etcd_members(metastore.etcd, members) : 0;
	bool responds = false, is_kept = false;
	char *list = mem_printf(",%s,", endpoints);
	for (size_t i = 0; i < count; i++) {
		char *one = mem_printf(",%s,", members[i].endpoint);
		responds |= members[i].answers;
		is_kept |= strstr(list, one) != NULL;
		free(one);
	}
	free(list);
	return responds && !is_kept;
}

int metastore_ticket_save(const struct ticket *ticket, char *words)
{
	struct meta *file;
	struct meta_move move;
	int err = metastore_file_open(rt_current(), &file, words);
	if (err)
		return err;
	char *text = ticket_text(ticket);
	err = meta_move_look(file, &move);
	if (!err)
		err = meta_move_renew(file, &move, text);
	ticket_text_free(text);
	meta_move_free(&move);
	metastore_file_close(file);
	return err;
}

/* Replaces the ticket in the file, if its etcd has this cluster's records. */
static int ticket_replace(const struct ticket *next, bool is_new, char *words)
{
	int err = etcd_check(next, false, words);
	if (err == OXE_NOENT && is_new)
		return refused(words, OXE_EXISTS, IN_ANOTHER);
	if (err)
		return err;
	if (!next->state && leaves_a_running_etcd(next->endpoints))
		return refused(
			words, OXE_BUSY,
			"the cluster's etcd still responds at its old endpoints, and the new ones may be a "
			"copy of it: keep one old endpoint in the list, or stop the old etcd first");
	err = metastore_ticket_save(next, words);
	if (!err)
		managed_ticket_take(next, true);
	return err;
}

/* 'cluster init' makes up an id, a name and a secret. The cluster keeps its own. */
static int cluster_renew(const char *text, bool is_new, bool *has_changed, char *words)
{
	struct ticket given;
	int err = ticket_parse(text, &given, words);
	*has_changed = false;
	if (err)
		return err;
	fmutex_lock(&metastore.file_turn);
	const struct ticket *now = &metastore.ticket;
	if (!now->name) {
		err = refused(words, OXE_NOENT, "this node has just left its cluster");
	} else if (!is_new && !uuid_equal(&given.id, &now->id)) {
		err = refused(words, OXE_EXISTS, IN_ANOTHER);
	} else if (!is_same(given.endpoints, now->endpoints) || !is_same(given.ca, now->ca) ||
		   !is_same(given.cert, now->cert) || !is_same(given.key, now->key)) {
		struct ticket next = given;
		next.id = now->id;
		next.name = now->name;
		next.secret = given.state ? given.secret : now->secret;
		err = ticket_replace(&next, is_new, words);
		*has_changed = !err;
	}
	fmutex_unlock(&metastore.file_turn);
	ticket_free(&given);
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
	int err = managed_hand_over(words);
	if (err)
		return err;
	fmutex_lock(&metastore.file_turn);
	err = metastore_file_open(rt_current(), &file, words);
	if (err) {
		fmutex_unlock(&metastore.file_turn);
		return err;
	}
	err = meta_move_look(file, &move);
	if (!err)
		err = meta_move_undo(file, &move);
	meta_move_free(&move);
	metastore_file_close(file);
	if (!err)
		ticket_free(&metastore.ticket);
	fmutex_unlock(&metastore.file_turn);
	nvmf_secret_changed();
	if (!err)
		managed_leave();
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
				     .has_etcd = metastore.etcd || metastore.ticket.name,
				     .is_kubernetes = metastore.options->kube.server != NULL};
	if (!metastore.etcd)
		return;
	out->member_count = meta_etcd_members(metastore.etcd, members);
	for (size_t i = 0; i < out->member_count; i++)
		out->members[i] = (struct node_cluster_member){members[i].endpoint, members[i].answers,
							       members[i].is_leader, members[i].words,
							       members[i].is_local};
}

static void cluster_confirm(void)
{
	if (metastore.etcd)
		meta_etcd_members_confirm(metastore.etcd);
}

static char *cluster_ticket(void)
{
	struct ticket shared = metastore.ticket;
	if (shared.state)
		shared.cert = shared.key = shared.address = NULL;
	return shared.name ? ticket_text(&shared) : NULL;
}

const struct node_cluster_platform cluster_platform = {.join = cluster_join,
						       .renew = cluster_renew,
						       .leave = cluster_leave,
						       .look = cluster_look,
						       .confirm = cluster_confirm,
						       .ticket = cluster_ticket,
						       .secret = cluster_secret,
						       .managed = &managed_etcd};
