/*
 * secret_text.h: the one parser for files that hold a secret, as people save them.
 *
 * It finds the secret by its shape, so the file may have a byte-order mark, UTF-16, CRLF, comment lines, quotes, a
 * label, JSON or YAML around it, or line breaks inside it. Whether the secret is genuine is for its own decoder to say.
 */
#ifndef OXBOW_BASE_SECRET_TEXT_H
#define OXBOW_BASE_SECRET_TEXT_H

#include "base/base.h"

#define SECRET_FILE_MAX_BYTES (256 * KiB)

enum secret_kind {
	SECRET_API_TOKEN,  /* NAME.HEX */
	SECRET_NVME,	   /* DHHC-1:...: */
	SECRET_TLS_KEY,	   /* NVMeTLSkey-1:...: */
	SECRET_JOIN_TOKEN, /* oxbow-cluster-... */
	SECRET_KINDS
};

/* The secret, for secret_text_free. Or NULL, and *cause is a constant text that never quotes the input. */
char *secret_text_find(enum secret_kind kind, const void *bytes, size_t len_bytes, const char **cause);
/* Wipes it first. NULL is harmless. */
void secret_text_free(char *secret);
/* For messages: "an API token (NAME.HEX, from 'oxbow token create')". */
const char *secret_kind_text(enum secret_kind kind);

#endif
