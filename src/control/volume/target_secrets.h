/*
 * target_secrets.h: the secrets in the record of a backup target, wrapped by a master key.
 *
 *     "wrapped": {"master_key": 16 hex digits, "credentials": base64, "proxy": base64, "passphrase": base64, "new_passphrase": base64}
 *
 * A notification channel keeps its secrets in the same fields (api/notify/notify.h).
 *
 * A secret that is in the record itself takes precedence over a wrapped one.
 *
 * Any node may have to run a backup, so secrets are first wrapped once every node could unwrap them. After that they stay wrapped, and follow a
 * rotation as the key of a replicated volume does (V18, V21). Only the last three calls suspend, and they need a big stack.
 */
#ifndef OXBOW_CONTROL_VOLUME_TARGET_SECRETS_H
#define OXBOW_CONTROL_VOLUME_TARGET_SECRETS_H

#include "control/record/document.h"

/* How master_keys_use_walk() names a target, and a channel as the target "channel/NAME". No volume's name has a slash. */
#define TARGET_KEY_USER_PREFIX "target/"
/* The target's name; NULL if `user` is a volume. */
const char *target_key_user(const char *user);

/* Whether the record has that secret, in either form. */
bool target_secret_is_set(const struct js *record, const char *field);
/* The master key without which the record cannot be used; 0: none. */
uint64_t target_secrets_key_id(const struct js *record);
/* Whether the record has secrets in clear text, although a node has, or should have, a master key. `why` then says what is in the way. */
bool target_secrets_are_exposed(const struct node *n, const struct js *record, struct node_why *why);
/* Puts the secrets into the caller's copy of a record. OXE_NOKEY. */
OX_CHECKED int target_secrets_unwrap(const struct node *n, const char *name, struct js *record,
				     struct node_why *why);
/* As document_put, for a record whose secrets are unwrapped. */
OX_CHECKED int target_secrets_put(struct node *n, const char *name, struct js *record, uint64_t revision,
				  struct node_why *why);
OX_CHECKED int channel_secrets_put(struct node *n, const char *name, struct js *record, uint64_t revision,
				   struct node_why *why);
/* Wraps the secrets that are in clear text, or under a key that a rotation replaces. A failure is left to the next call. */
void target_secrets_rotate(struct node *n);

#endif
