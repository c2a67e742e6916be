/* selection.c: see selection.h. */
#include "control/api/selection.h"

#define NAME_SIZE 64u

bool selection_has(const char *selection, const char *path)
{
	if (!selection)
		return true;
	for (const char *at = selection; *at; at += strcspn(at, ","), at += *at == ',') {
		size_t same = 0;
		while (path[same] && at[same] == path[same])
			same++;
		const bool name_ends = !at[same] || at[same] == ',';
		if (path[same] ? name_ends && path[same] == '.' : name_ends || at[same] == '.')
			return true;
	}
	return false;
}

static void path_copy(const char *path, size_t len_bytes, const struct js *from, struct js *to)
{
	char name[NAME_SIZE];
	const size_t name_bytes = strcspn(path, ".,");
	if (name_bytes >= sizeof(name))
		return;
	memcpy(name, path, name_bytes);
	name[name_bytes] = '\0';
	struct js *value = js_get(from, name), *part = js_get(to, name);
	if (!value || part == value)
		return;
	if (name_bytes == len_bytes || !js_is_object(value)) {
		js_set_also(to, name, value);
		return;
	}
	if (!js_is_object(part))
		js_set(to, name, part = js_object());
	path_copy(path + name_bytes + 1, len_bytes - name_bytes - 1, value, part);
}

void selection_copy(const char *selection, const struct js *from, struct js *to)
{
	for (const char *at = selection; *at; at += *at == ',') {
		const size_t len_bytes = strcspn(at, ",");
		path_copy(at, len_bytes, from, to);
		at += len_bytes;
	}
}
