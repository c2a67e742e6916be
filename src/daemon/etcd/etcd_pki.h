/*
 * etcd_pki.h: the cluster's CA, and the one certificate that a node shows to etcd, as a member of etcd, and to clients of the API. Needs a big stack.
 *
 * Nothing here reads the clock, and the certificates are valid at any time that a clock may show. An expiry would protect nothing: every node
 * has the CA's key, so only a new CA locks one out.
 */
#ifndef OXBOW_DAEMON_ETCD_PKI_H
#define OXBOW_DAEMON_ETCD_PKI_H

#include "daemon/etcd/etcd_state.h"

#define ETCD_KEY_DIGEST_SIZE 45

OX_CHECKED int etcd_ca_make(struct etcd_ca *out);
/* The PEM text by which to trust that CA, to be free()d. A certificate that has dates from a clock is signed again
 * without them, unless `trusted_before` has that already. That may be NULL. */
char *etcd_ca_trusted(const struct etcd_ca *ca, const char *trusted_before);

/* Leaves the PEM texts as they are while the certificate comes from `ca`, names `address`, and is valid at any time. Otherwise replaces
 * them; they may be NULL, and are for ticket_text_free. A renewal keeps the key, which join tokens name. A change of
 * the CA or the address does so only with `keeps_key`. */
OX_CHECKED int etcd_certificate_ensure(const struct etcd_ca *ca, const char *address, bool keeps_key,
				       char **certificate, char **key);
/* The SHA-256 of the certificate's public key in base64, as curl pins it. "" if it cannot be read. */
void etcd_key_digest(const char *certificate, char out[ETCD_KEY_DIGEST_SIZE]);
/* What a node shows to another's API to prove that it has the CA's key. "" if there is no such CA. Needs no big stack. */
void etcd_ca_token(const struct etcd_ca *ca, char out[ETCD_KEY_DIGEST_SIZE]);

#endif
