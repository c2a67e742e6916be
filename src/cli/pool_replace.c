/*
 * pool_replace.c: `oxbow pool replace`: create, tag, evacuate and export in one command.
 *
 * It keeps no state. The new pool's id follows from the old pool's and the path, so a repeat finds the pool that the first run made.
 */
#include "health_output.h"
#include "oxbow_verbs.h"

#include "base/crc32c.h"

#include <stdio.h>

static void successor_id(const char *old_id, const char *path, char out[UUID_TEXT_LEN + 1])
{
	struct uuid id;
	if (uuid_parse(old_id, &id) != 0)
		fail(EXIT_FAILED, "", "oxbowd gave \"%s\" as the pool's UUID", old_id);
	uint32_t crc = crc32c(crc32c(0, id.b, sizeof(id.b)), path, strlen(path));
	for (size_t i = 0; i < sizeof(id.b); i++) {
		crc = crc32c(crc, &id.b[i], 1);
		id.b[i] = (uint8_t)crc;
	}
	id = uuid_from_random(id.b);
	uuid_format(&id, out);
}

/* ssd1, ssd1-r2, ssd1-r3 and so on. To be free()d. */
static char *successor_name(const char *old_name)
{
	const char *dash = strrchr(old_name, '-');
	const size_t digits = dash && dash[1] == 'r' ? strspn(dash + 2, "0123456789") : 0;
	if (!digits || digits > 6 || dash[2 + digits])
		return mem_printf("%s-r2", old_name);
	return mem_printf("%.*s-r%lu", (int)(dash - old_name), old_name, strtoul(dash + 2, NULL, 10) + 1);
}

/* NULL: no pool in this answer has that value. */
static const struct js *pool_with(const struct answer *list, const char *key, const char *value)
{
	return js_find(js_get(list->body, "pools"), key, value);
}

/* An earlier attempt, with another disk, may have taken the next name. To be free()d. */
static char *successor_name_unused(const char *old_name, const struct answer *own_pools)
{
	char *name = successor_name(old_name);
	while (pool_with(own_pools, "name", name)) {
		char *taken = name;
		name = successor_name(taken);
		free(taken);
	}
	return name;
}

/* Could this command have given the name? Nothing else is left of a pool that was replaced. */
static bool is_successor_name(const struct cli *cli, const char *name)
{
	if (cli->values[OPT_NAME])
		return strcmp(name, cli->values[OPT_NAME]) == 0;
	char *first = successor_name(cli->args[0]);
	const size_t stem = (size_t)(strrchr(first, '-') - first) + 2;
	const bool is_later = strncmp(name, first, stem) == 0 &&
			      !name[stem + strspn(name + stem, "0123456789")] &&
			      strtoul(name + stem, NULL, 10) >= strtoul(first + stem, NULL, 10);
	free(first);
	return is_later;
}

/* The daemon's hints are for `pool create`, which would replace nothing. */
static struct answer pool_post(struct cli *cli, struct js *body)
{
	struct answer a;
	client_call(cli->client, "POST", "/v1/pools", body, CLIENT_RESEND, &a);
	js_free(body);
	if (a.status >= 200 && a.status <= 299)
		return a;
	if (answer_reason_is(&a, "DiskOccupied"))
		js_set_text(a.body, "hint", "to erase it, repeat the command with --force");
	else if (answer_reason_is(&a, "PoolFileNeedsSize"))
		js_set_text(a.body, "hint", "to create a pool file, repeat the command with --size");
	fail_answer(cli, &a);
}

static struct answer successor_create(struct cli *cli, const struct js *old, const char *path,
				      const struct answer *own_pools)
{
	char id[UUID_TEXT_LEN + 1];
	successor_id(js_path_text(old, "id"), path, id);
	const struct js *made = pool_with(own_pools, "id", id);
	char *name = cli->values[OPT_NAME] ? mem_strdup(cli->values[OPT_NAME])
		     : made		   ? mem_strdup(js_path_text(made, "name"))
					   : successor_name_unused(js_path_text(old, "name"), own_pools);
	struct js *body = js_object();
	js_set_text(body, "id", id);
	js_set_text(body, "name", name);
	js_set_text(body, "path", path);
	body_set_size(cli, body);
	if (cli->values[OPT_FORCE])
		js_set_text(body, "force", path);
	free(name);
	struct answer fresh = pool_post(cli, body);
	show_warnings_of(cli, fresh.body);
	if (strcmp(js_path_text(fresh.body, "state"), "open") != 0)
		fail(EXIT_FAILED, "see 'oxbow pool list'", "the new pool %s is not open, so %s is kept",
		     js_path_text(fresh.body, "name"), js_path_text(old, "name"));
	return fresh;
}

/* Tags that somebody has given the new pool since the first run stay. */
static void tags_copy(struct cli *cli, const char *old_id, const char *new_id)
{
	struct answer records = daemon_get(cli, "/v1/pool-records", "", "");
	const char *tags = js_path_text(pool_with(&records, "id", old_id), "tags");
	if (*tags && !*js_path_text(pool_with(&records, "id", new_id), "tags")) {
		struct js *body = js_object();
		js_set_text(body, "tags", tags);
		struct answer a = daemon_ask(cli, "PATCH", target_of("/v1/pool-records/", new_id, ""), body);
		answer_free(&a);
	}
	answer_free(&records);
}

int pool_replace(struct cli *cli)
{
	char *path = path_absolute(cli->args[1]);
	require_utf8(path, "the path");
	struct answer own_pools = daemon_get(cli, "/v1/pools", "", "");
	struct answer old = daemon_get_any(cli, "/v1/pools/", cli->args[0], "");

	struct answer fresh;
	const struct js *at_path = pool_with(&own_pools, "path", path);
	const bool is_gone = answer_reason_is(&old, "PoolNotFound");
	if (is_gone && strcmp(js_path_text(at_path, "state"), "open") == 0) {
		if (!is_successor_name(cli, js_path_text(at_path, "name")))
			fail(EXIT_FAILED, "see 'oxbow pool list'",
			     "pool \"%s\" not found, and %s is already pool \"%s\"", cli->args[0], path,
			     js_path_text(at_path, "name"));
		fresh = daemon_get(cli, "/v1/pools/", js_path_text(at_path, "id"), "");
		show_done(cli, &fresh, "nothing to do: there is no pool %s, and %s is pool %s", cli->args[0],
			  path, js_path_text(fresh.body, "name"));
	} else {
		old = answer_checked(cli, old);
		const char *old_id = js_path_text(old.body, "id");
		fresh = successor_create(cli, old.body, path, &own_pools);
		tags_copy(cli, old_id, js_path_text(fresh.body, "id"));
		show_remark(cli, "Pool %s is on %s. Waiting until no volume needs %s.",
			    js_path_text(fresh.body, "name"), path, cli->args[0]);

		/* This ends the program if anything stays in the pool. */
		struct cli evacuation = {.client = cli->client,
					 .quiet = true,
					 .values[OPT_WAIT] = "",
					 .args = cli->args,
					 .arg_count = 1};
		pool_evacuate(&evacuation);
		struct answer gone =
			daemon_ask(cli, "POST", target_of("/v1/pools/", old_id, "/export"), NULL);
		answer_free(&gone);
		show_done(cli, &fresh, "pool %s is replaced by %s: the old disk is no longer used",
			  cli->args[0], js_path_text(fresh.body, "name"));
	}
	answer_free(&old);
	answer_free(&own_pools);
	free(path);
	return answer_done(&fresh);
}
