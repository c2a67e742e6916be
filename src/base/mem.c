/* mem.c: allocation that stops the process rather than return NULL; see base.h for why. */
#include "base/base.h"

#include <stdarg.h>
#include <stdio.h>

void mem_exhausted(const char *what)
{
	fprintf(stderr, "oxbow: out of memory for %s\n", what);
	abort();
}

static void *mem_or_abort(void *p, size_t size_bytes)
{
	if (!p && size_bytes) {
		char what[32];
		snprintf(what, sizeof(what), "%zu bytes", size_bytes);
		mem_exhausted(what);
	}
	return p;
}

void *mem_alloc(size_t size_bytes)
{
	return mem_or_abort(malloc(size_bytes), size_bytes);
}

void *mem_zalloc(size_t size_bytes)
{
	return mem_or_abort(calloc(1, size_bytes), size_bytes);
}

void *mem_realloc(void *old, size_t size_bytes)
{
	return mem_or_abort(realloc(old, size_bytes), size_bytes);
}

char *mem_strdup(const char *text)
{
	size_t size_bytes = strlen(text) + 1;
	return memcpy(mem_alloc(size_bytes), text, size_bytes);
}

char *mem_printf(const char *format, ...)
{
	va_list args;
	char *text;
	va_start(args, format);
	if (vasprintf(&text, format, args) < 0)
		mem_exhausted("a string");
	va_end(args);
	return text;
}

void *mem_alloc_aligned(size_t align_bytes, size_t size_bytes)
{
	return mem_or_abort(aligned_alloc(align_bytes, size_bytes), size_bytes);
}

void *mem_try_realloc(void *old, size_t size_bytes)
{
	return realloc(old, size_bytes ? size_bytes : 1);
}
