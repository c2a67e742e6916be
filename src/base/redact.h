/*
 * redact.h: text that may be handed on: configuration, logs and answers with the secrets taken out.
 *
 * It is the second line. The first is never to write a secret anywhere; this one is for what others wrote, and for what people put into files. Taken out is:
 *
 *     what looks like a secret   DHHC-1:..., NVMeTLSkey-1:..., tokens of the API, private keys in PEM, "Bearer ...", "Basic ...", user:password@ in an address
 *     a command for master keys  the rest of the line after --master-key-command
 *     what is called one         the value after a name that has "secret", "password", "token", "psk" ... in it: name=value, "name": "value",
 *                                --name value. Not names of files that hold one (..._file), nor of facts about one (has_...)
 */
#ifndef OXBOW_BASE_REDACT_H
#define OXBOW_BASE_REDACT_H

#include "base/text.h"

#define REDACTED "[removed]"

void redact(const char *text, struct text *out);

#endif
