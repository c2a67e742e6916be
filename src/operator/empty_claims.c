/*
 * empty_claims.c: warns a new claim that has not got the data that a volume, the trash or a backup has under its name.
 *
 * A target may take long to answer, and a pass must not. So a fiber of its own looks into the targets and the trash, and a later pass sends the
 * event. It goes on while the claim is new, because a new cluster may get its targets after its claims.
 */
#include "operator/operator_impl.h"

#include "base/text.h"
#include "client/oxbow_client.h"
#include "control/csi_names.h"

#include <stdio.h>

#define NEW_NS	      (3600 * NS_PER_S) /* as long as Kubernetes keeps an event */
#define PAUSE_NS      (6 * NS_PER_S)
#define RETRY_NS      (30 * NS_PER_S)
#define LOOK_LIMIT_MS 120000

/* ---- the fiber. op->empty_claims is {VOLUME_ID: {"claim", "found", "asked": {PLACE: when to ask again}}} ---- */

/* Asks once, or until it is answered. NULL: there is no new answer. */
static struct js *place_ask(struct kube_operator *op, struct client *daemon, struct js *look,
			    const char *place, char *target)
{
	struct js *asked = js_get(look, "asked"), *answer = NULL;
	uint64_t due_ns = 0;
	if (!js_u64(js_get(asked, place), &due_ns) || due_ns <= rt_now_exact_ns(op->rt)) {
		answer = daemon_read_with(op, daemon, target);
		js_set_u64(asked, place, answer ? INT64_MAX : rt_now_exact_ns(op->rt) + RETRY_NS);
	}
	free(target);
	return answer;
}

/* Takes `text`. */
static void found_set(struct kube_operator *op, struct js *look, char *text)
{
	js_set_text(look, "found", text);
	free(text);
	op->has_news = true;
}

static void claim_look(struct kube_operator *op, struct client *daemon, const struct js *targets,
		       struct js *look)
{
	const char *claim = field_text(look, "claim");
	/* A claim that was given a backup since is empty no longer, and the advice would undo its writes. */
	struct js *answer = place_ask(op, daemon, look, "/own",
				      mem_printf("/v1/volumes/%s/snapshots", field_text(look, "volume")));
	for (size_t i = 0; i < js_length(js_get(answer, "snapshots")); i++)
		if (text_has_prefix_any_case(field_text(js_at(js_get(answer, "snapshots"), i), "name"),
					     "before-restore-"))
			js_set_text(look, "found", "");
	js_free(answer);
	if (js_get(look, "found"))
		return;

	/* Of a deleted claim that has snapshots, only the writes since the last one go to the trash, as a revert's do. */
	answer = place_ask(op, daemon, look, "/trash", mem_printf("/v1/trash?volume=%s", claim));
	const struct js *entries = js_get(answer, "entries"), *latest = NULL;
	for (size_t i = 0; i < js_length(entries); i++) {
		const struct js *entry = js_at(entries, i);
		if (field_is(entry, "claim", claim) &&
		    (field_is(entry, "cause", "delete") ||
		     text_has_prefix_any_case(field_text(entry, "name"), CSI_DELETED)) &&
		    strcmp(field_text(entry, "deleted"), field_text(latest, "deleted")) > 0)
			latest = entry;
	}
	if (latest) {
		char name[32] = "";
		if (text_has_prefix_any_case(field_text(latest, "name"), CSI_DELETED))
			snprintf(name, sizeof(name), " earlier-%.8s", field_text(latest, "id"));
		found_set(op, look,
			  mem_printf("its previous volume is in the trash. To get that back, run: kubectl "
				     "oxbow volume undelete %s%s, and then: kubectl oxbow reclaim %s",
				     field_text(latest, "id"), name, claim));
	}
	js_free(answer);
	for (size_t i = 0; i < js_length(targets) && !js_get(look, "found"); i++) {
		const char *target = field_text(js_at(targets, i), "name");
		answer = place_ask(op, daemon, look, target,
				   mem_printf("/v1/targets/%s/claim-backup?claim=%s&except_volume=%s", target,
					      claim, field_text(look, "volume")));
		const struct js *backup = js_get(answer, "backup");
		if (backup)
			found_set(op, look,
				  mem_printf(
					  "target %s has a backup of that name, of %s. To get its data, run: "
					  "kubectl oxbow restore %s %s@%s --target %s",
					  target, field_text(backup, "created"), claim,
					  field_text(backup, "volume_id"), field_text(backup, "name"),
					  target));
		js_free(answer);
	}
}

void empty_claims_main(void *arg)
{
	struct kube_operator *op = arg;
	struct client *daemon = client_new(op->options.socket);
	client_time_limit_set(daemon, LOOK_LIMIT_MS);
	while (!op->is_stopping) {
		struct js *looks = values_of(op->empty_claims), *targets = NULL;
		for (size_t i = 0; i < js_length(looks) && leader_is_here(op); i++) {
			if (js_get(js_at(looks, i), "found"))
				continue;
			if (!targets && !(targets = daemon_read_with(op, daemon, "/v1/targets")))
				break;
			claim_look(op, daemon, js_get(targets, "targets"), js_at(looks, i));
		}
		js_free(targets);
		js_free(looks);
		fiber_sleep(PAUSE_NS);
	}
}

/* ---- in a pass ---- */

/* The driver says which volumes it has created empty. CDI then imports a disk afresh, although the manifest names no source. */
static bool started_empty(const struct js *pv, const struct js *claim)
{
	const char *name = kube_metadata(pv, "name"), *uid = kube_metadata(claim, "uid");
	return js_get(field(pv, "spec.csi.volumeAttributes"), CSI_STARTED_EMPTY_KEY) &&
	       (strstr(name, uid) || field_is(claim, "spec.dataSourceRef.apiGroup", "cdi.kubevirt.io"));
}

/* {CLAIM: the newest volume that has lost it}, for as long as the pass. `are_deleted`: of those that only their snapshots keep. */
static const struct js *former_holders(struct pass *p, bool are_deleted)
{
	struct js *holders = pass_keep(p, js_object());
	for (size_t i = 0; i < js_length(p->volumes); i++) {
		struct js *volume = js_at(p->volumes, i);
		const char *claim = field_text(volume, "former_claim");
		if (*claim && !volume_is_marked(volume, CSI_REPLACED_LABEL) &&
		    text_has_prefix_any_case(field_text(volume, "name"), CSI_DELETED) == are_deleted &&
		    !field_is(volume, "mirror.state", "deleting") &&
		    strcmp(field_text(volume, "created"), field_text(js_get(holders, claim), "created")) > 0)
			js_set_also(holders, claim, volume);
	}
	return holders;
}

void empty_claims_warn(struct pass *p)
{
	const struct js *holders = former_holders(p, false), *remains = former_holders(p, true),
			*pvs = pass_keep(p, values_of(p->kube[KIND_PV]));
	struct js *looks = js_object();
	for (size_t i = 0; i < js_length(p->volumes); i++) {
		const struct js *volume = js_at(p->volumes, i);
		const char *id = field_text(volume, "id"), *name = field_text(volume, "claim");
		const struct js *pv = js_get(p->bound_pvs, id), *reference = field(pv, "spec.claimRef");
		const struct js *claim = js_get(p->kube[KIND_CLAIM], field_text(reference, "uid"));
		uint64_t created_ns;
		if (!js_is_object(claim) || !js_time(js_get(volume, "created"), &created_ns) ||
		    created_ns + NEW_NS < rt_wall_ns(p->op->rt))
			continue;
		const bool is_empty = started_empty(pv, claim);
		const struct js *former = js_get(holders, name),
				*former_pv = pv_naming(former ? pvs : NULL, former);
		const char *found = "";
		if (former && (is_empty || !former_pv)) {
			found = pass_text(p,
					  "volume %s had its name before. To get that back, %srun: kubectl "
					  "oxbow reclaim %s",
					  field_text(former, "name"),
					  former_pv ? pass_text(p, "delete the PersistentVolume %s, and ",
								kube_metadata(former_pv, "name"))
						    : "",
					  name);
		} else if (is_empty) {
			struct js *look = js_get(p->op->empty_claims, id);
			if (!field_is(look, "claim", name)) {
				look = pass_keep(p, js_object());
				js_set_text(look, "claim", name);
				js_set_text(look, "volume", id);
				child_add(look, "asked");
			}
			js_set_also(looks, id, look);
			found = pass_text(p, "%s", field_text(look, "found"));
			if (!js_get(look, "found") && js_get(js_get(look, "asked"), "/trash") &&
			    js_get(remains, name))
				found = pass_text(p,
						  "snapshots of its previous volume remain. To see them, "
						  "run: kubectl oxbow snapshot list %s",
						  field_text(js_get(remains, name), "name"));
		}
		if (*found)
			notice_send(p, &(struct notice){.subject = pass_text(p, "%s %s empty", id,
									     field_text(reference, "uid")),
							.about = reference,
							.is_warning = true,
							.reason = "EarlierDataNotUsed",
							.cause = found,
							.message = pass_text(p, "%s %s, but %s", name,
									     is_empty ? "started empty"
										      : "has a new volume",
									     found)});
	}
	js_free(p->op->empty_claims);
	p->op->empty_claims = looks;
}
