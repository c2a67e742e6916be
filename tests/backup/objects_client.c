/*
 * objects_client.c: makes one call after another on a real object store, for objects_test.py.
 *
 *     objects_client URL [SETTING=VALUE ...] -- CALL KEY NUMBER ...
 *
 * Each call prints "ERROR RESULT RETRIES WHY". Objects hold a pattern, which reads check. With cancel=1, the end of standard input cancels.
 */
#include "host/host.h"
#include "host/objects/host_objects.h"

#include <stdio.h>
#include <unistd.h>

static struct objects *store;
static struct rt_group reader;

static void input_drain(void *arg)
{
	(void)arg;
	while (getchar() != EOF)
		continue;
}

static void canceller(void *arg)
{
	rt_offload(input_drain, arg);
	objects_cancel(store);
	group_done(&reader);
}

static bool pattern(uint8_t *data, size_t len_bytes, size_t offset_bytes, bool fills)
{
	for (size_t i = 0; i < len_bytes; i++) {
		uint8_t byte = (uint8_t)((offset_bytes + i) % 251);
		if (!fills && data[i] != byte)
			return false;
		data[i] = byte;
	}
	return true;
}

static int call(const char *verb, const char *key, size_t number, uint64_t *result, struct objects_why *why)
{
	uint8_t *data = mem_zalloc(number + 1);
	int err;
	if (strcmp(verb, "put") == 0 || strcmp(verb, "create") == 0) {
		pattern(data, number, 0, true);
		err = (verb[0] == 'p' ? objects_put : objects_create)(store, key, data, number, why);
	} else if (strcmp(verb, "range") == 0) {
		err = objects_get_range(store, key, data, number, 1000, why);
		assert(err || pattern(data, number, 1000, false));
	} else if (strcmp(verb, "get") == 0) {
		void *whole;
		size_t len_bytes;
		err = objects_get(store, key, number, &whole, &len_bytes, why);
		assert(pattern(whole, len_bytes, 0, false));
		*result = len_bytes;
		free(whole);
	} else if (strcmp(verb, "stat") == 0) {
		err = objects_stat(store, key, result, why);
	} else if (strcmp(verb, "list") == 0) {
		struct objects_listing listing = {.prefix = key};
		err = objects_list_all(store, &listing, number, why);
		*result = listing.count;
		objects_listing_free(&listing);
	} else {
		err = objects_delete(store, key, why);
	}
	free(data);
	return err;
}

static const char *setting(char **words, const char *name)
{
	for (; strcmp(*words, "--") != 0; words++)
		if (strncmp(*words, name, strlen(name)) == 0)
			return *words + strlen(name);
	return "";
}

static void client(void *arg)
{
	char **words = arg;
	struct objects_location location = {
		.url = words[0],
		.endpoint = setting(words, "endpoint="),
		.region = setting(words, "region="),
		.addressing = setting(words, "addressing="),
		.ca_pem = setting(words, "ca="),
		.proxy = setting(words, "proxy="),
		.credentials = setting(words, "credentials="),
		.patience_ns = strtoull(setting(words, "patience_ms="), NULL, 10) * NS_PER_MS,
		.upload_patience_ns = strtoull(setting(words, "upload_ms="), NULL, 10) * NS_PER_MS,
	};
	struct objects_why why;
	int err = objects_open(host_objects_factory(), rt_current(), &location, &store, &why);
	if (err)
		printf("%s 0 0 %s\n", err_name(err), why.text);
	group_init(&reader);
	if (store && setting(words, "cancel=")[0]) {
		group_add(&reader, 1);
		fiber_spawn(rt_current(), "canceller", canceller, NULL);
	}
	while (strcmp(*words++, "--") != 0)
		continue;
	for (; store && words[0]; words += 3) {
		uint64_t result = 0, retries = objects_stats(store)->retries;
		err = call(words[0], words[1], strtoull(words[2], NULL, 10), &result, &why);
		printf("%s %llu %llu %s\n", err_name(err), (unsigned long long)result,
		       (unsigned long long)(objects_stats(store)->retries - retries), err ? why.text : "");
	}
	group_wait(&reader);
	objects_close(store);
	host_rt_stop(rt_current());
}

int main(int argc, char **argv)
{
	struct rt *rt = argc > 2 ? host_rt_new(&(struct host_options){0}) : NULL;
	if (!rt)
		return 2;
	fiber_spawn(rt, "client", client, argv + 1);
	host_rt_run(rt);
	host_rt_free(rt);
	return 0;
}
