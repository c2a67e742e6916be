/* background.c: see background.h. */
#include "control/record/background.h"

#include "rt/pacer.h"

#define SETTINGS_NAME	 "cluster"
#define REBUILDS_DEFAULT 8u

struct background_settings background_settings_load(const struct facts *facts)
{
	struct background_settings s = {.share_percent = PACER_SHARE_PERCENT,
					.rebuilds_max = REBUILDS_DEFAULT};
	const struct document *d = document_find(facts, DOCUMENT_BACKGROUND, SETTINGS_NAME);
	uint64_t number;
	if (!d)
		return s;
	s.revision = d->revision;
	if (js_u64(js_get(d->value, "background_share_percent"), &number) && number <= 100)
		s.share_percent = (uint32_t)number;
	if (js_u64(js_get(d->value, "rebuilds_max"), &number) && number && number <= BACKGROUND_REBUILDS_MAX)
		s.rebuilds_max = (uint32_t)number;
	return s;
}

void background_settings_encode(const struct background_settings *s, struct js *object)
{
	js_set_u64(object, "background_share_percent", s->share_percent);
	js_set_u64(object, "rebuilds_max", s->rebuilds_max);
}

int background_settings_store(struct node *n, const struct background_settings *s, struct node_why *why)
{
	struct js *value = js_object();
	background_settings_encode(s, value);
	return document_put(n, DOCUMENT_BACKGROUND, SETTINGS_NAME, value, s->revision, why);
}
