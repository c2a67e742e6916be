/*
 * attach_tls.c: the key that this host comes through TLS with, where the kernel looks for it: on its keyring .nvme. The kernel has the
 * handshake done by tlshd (ktls-utils), which takes the key from there, too, and does so again whenever a connection is made anew.
 */
#include "host/attach/attach_impl.h"

#include "data/nvme/nvme_psk.h"
#include "host/host_secret.h"

#include <linux/keyctl.h>
#include <stdio.h>
#include <sys/syscall.h>
#include <unistd.h>

#define KEYRING	 ".nvme"
#define KEY_TYPE "psk"

/* 0: this kernel has none. */
static int keyring_find(void)
{
	char line[512], type[16], name[16];
	unsigned serial;
	int found = 0;
	FILE *keys = fopen("/proc/keys", "re");
	while (keys && !found && fgets(line, sizeof(line), keys)) {
		if (sscanf(line, "%x %*s %*s %*s %*s %*s %*s %15s %15s", &serial, type, name) == 3 &&
		    strcmp(type, "keyring") == 0 && strcmp(name, KEYRING ":") == 0)
			found = (int)serial;
	}
	if (keys)
		fclose(keys);
	return found;
}

/* The serial number of the key there. One that is there already is taken: connections that have it would lose it to a new one. Keys may be
 * used by who has their keyring in his session; that is one of our own, and ends with this process. */
static long key_put(int keyring, const struct tls_psk *psk)
{
	syscall(SYS_keyctl, KEYCTL_JOIN_SESSION_KEYRING, NULL);
	syscall(SYS_keyctl, KEYCTL_LINK, keyring, KEY_SPEC_SESSION_KEYRING);
	long serial = syscall(SYS_keyctl, KEYCTL_SEARCH, keyring, KEY_TYPE, psk->identity, 0);
	return serial > 0 ? serial
			  : syscall(SYS_add_key, KEY_TYPE, psk->identity, psk->key, psk->key_bytes, keyring);
}

static int key_read(struct attach *a, const char *file, struct nvme_secret *key)
{
	const char *hint = "'oxbow volume allow' creates one";
	char message[SECRET_MESSAGE_SIZE];
	char *text = host_secret_read(file, SECRET_TLS_KEY, message);
	if (!text)
		return attach_why(a, OXE_INVAL, hint, "%s", message);
	int err = nvme_tls_key_parse(text, key);
	secret_text_free(text);
	return err ? attach_why(a, err, hint, "the TLS key in %s has a wrong length or checksum", file) : 0;
}

int nvme_tls_key_give(struct attach *a, const struct attach_record *r, const char *nqn, long *serial)
{
	struct nvme_secret key;
	struct tls_psk psk;
	int keyring = keyring_find();
	if (!keyring)
		return attach_why(a, OXE_UNSUPPORTED, "",
				  "this kernel's NVMe/TCP host driver does not support TLS");
	int err = *r->tls_key_file	       ? key_read(a, r->tls_key_file, &key)
		  : attach_own_key(a, r, &key) ? 0
					       : attach_why(a, OXE_NOENT, "", "%s has no TLS key", r->volume);
	if (err)
		return err;
	char host_nqn[ATTACH_HOST_NQN_SIZE];
	char host_id[UUID_TEXT_LEN + 1];
	err = nvme_host_names(r, host_nqn, host_id);
	if (!err)
		err = nvme_psk_make(&key, 1, host_nqn, nqn, &psk);
	*serial = err ? 0 : key_put(keyring, &psk);
	explicit_bzero(&key, sizeof(key));
	explicit_bzero(&psk, sizeof(psk));
	return *serial > 0 ? 0 : attach_why(a, OXE_SYS, "run it as root", "the kernel rejected the TLS key");
}
