/* etcd_pki.h: the cluster's CA, and the one certificate that a node shows to etcd, as a member of etcd, and to clients of the API. Needs a big stack. */
#ifndef OXBOW_DAEMON_ETCD_PKI_H
#define OXBOW_DAEMON_ETCD_PKI_H

#include "daemon/etcd/etcd_state.h"

#define ETCD_KEY_DIGEST_SIZE 45

OX_CHECKED int etcd_ca_make(struct etcd_ca *out);
/* Does it end within a year? */
bool etcd_ca_is_old(const struct etcd_ca *ca);

/* Leaves the PEM texts as they are while the certificate comes from `ca`, names `address`, and has a third of its life left. Otherwise replaces
 * them; they may be NULL, and are for ticket_text_free. A renewal keeps the key, which join tokens name. */
OX_CHECKED int etcd_certificate_ensure(const struct etcd_ca *ca, const char *address, char **certificate,
				       char **key);
/* The SHA-256 of the certificate's public key in base64, as curl pins it. "" if it cannot be read. */
void etcd_key_digest(const char *certificate, char out[ETCD_KEY_DIGEST_SIZE]);

#endif
