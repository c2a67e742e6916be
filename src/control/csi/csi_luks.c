/*
 * csi_luks.c: volumes that hold a LUKS container, as Longhorn's encrypted ones do. See csi_host.h.
 *
 * A container is opened, grown and closed, but never made. While it is open its mapping takes the place of the volume's device.
 */
#include "control/csi/csi_host.h"

/* The entries of Longhorn's Secrets. Its others only concern formatting. */
#define SECRET_PASSPHRASE "CRYPTO_KEY_VALUE"
#define SECRET_PROVIDER	  "CRYPTO_KEY_PROVIDER"

#define WRONG_PASSPHRASE 2 /* cryptsetup's exit status */

/* In a container the host's udev cannot answer, and cryptsetup would wait for it for ever. */
#define CRYPTSETUP(...) CSI_WORDS("env", "DM_DISABLE_UDEV=1", "cryptsetup", __VA_ARGS__)

static const char *mapping_name(struct csi_call *c, const struct csi_host *host)
{
	return csi_text(c, "oxbow-%s", host->volume_id);
}

void csi_luks_find(struct csi_call *c, struct csi_host *host)
{
	char *rest, *all = csi_paths_find(c, "/sys/block/dm-*");
	for (const char *dm = strtok_r(all, "\n", &rest); dm; dm = strtok_r(NULL, "\n", &rest)) {
		if (!csi_has_prefix(dm, "/sys/block/") ||
		    strcmp(csi_attribute(c, csi_text(c, "%s/dm/name", dm)), mapping_name(c, host)) != 0)
			continue;
		const char *below = csi_paths_find(c, csi_text(c, "%s/slaves/*", dm));
		host->is_attached &=
			csi_has_prefix(host->disk, "/dev/") &&
			strcmp(below, csi_text(c, "%s/slaves/%s\n", dm, host->disk + strlen("/dev/"))) == 0;
		host->device = csi_text(c, "/dev/%s", dm + strlen("/sys/block/"));
		host->mapping = csi_text(c, "/dev/mapper/%s", mapping_name(c, host));
		return;
	}
}

const char *csi_luks_passphrase(struct csi_call *c, Csi__Pair *const *secrets, size_t count)
{
	const char *provider = csi_pair_find(secrets, count, SECRET_PROVIDER);
	const char *passphrase = csi_pair_find(secrets, count, SECRET_PASSPHRASE);
	if (provider && *provider && strcmp(provider, "secret") != 0)
		csi_fail(c, CSI_INVALID, "the Secret's " SECRET_PROVIDER " must be \"secret\"");
	if (passphrase ? !*passphrase : provider != NULL)
		csi_fail(c, CSI_INVALID, "the Secret has no passphrase in " SECRET_PASSPHRASE);
	return passphrase;
}

void csi_luks_open(struct csi_call *c, struct csi_host *host, const char *passphrase)
{
	enum { BLKID_FOUND_NOTHING = 2 };
	const char *said = "";
	if (*host->mapping)
		return;
	int status = csi_try(c, CSI_WORDS("blkid", "-p", "-s", "TYPE", "-o", "value", host->disk), &said);
	if (status && status != BLKID_FOUND_NOTHING)
		csi_fail(c, CSI_INTERNAL, "volume %s cannot be read and was left unchanged", host->volume_id);
	if (strcmp(said, "crypto_LUKS") != 0) {
		/* Whoever gives a passphrase expects encryption, so a pod must not get to write in the clear. */
		if (!js_true(js_get(csi_volume(c, host->volume_id), "encrypted")))
			csi_fail(c, CSI_PRECONDITION,
				 "volume %s has a passphrase but no LUKS container, and was left unchanged. "
				 "The "
				 "driver makes none: for new volumes, set master_key_secret in the "
				 "StorageClass",
				 host->volume_id);
		return;
	}
	/* With its key in the kernel's keyring, the mapping could not grow without the passphrase. Deriving a key takes up to
	 * 1 GiB, and a node stages many volumes at once. */
	status = csi_try_with_input(c,
				    CRYPTSETUP("open", "--type", "luks", "--disable-keyring",
					       "--serialize-memory-hard-pbkdf", "--key-file", "-", host->disk,
					       mapping_name(c, host)),
				    passphrase, &said);
	if (status == WRONG_PASSPHRASE)
		csi_fail(c, CSI_INVALID,
			 "the Secret's " SECRET_PASSPHRASE " is not a passphrase of volume %s",
			 host->volume_id);
	else if (status)
		csi_fail(c, CSI_INTERNAL, "cannot open the LUKS container of volume %s: %s", host->volume_id,
			 said);
	csi_luks_find(c, host);
	if (!*host->mapping)
		csi_fail(c, CSI_INTERNAL, "volume %s was opened, but no device appeared", host->volume_id);
}

void csi_luks_grow(struct csi_call *c, const struct csi_host *host)
{
	if (*host->mapping)
		csi_run(c, CRYPTSETUP("resize", mapping_name(c, host)));
}

void csi_luks_close(struct csi_call *c, const struct csi_host *host)
{
	/* A revoked volume was unmounted lazily, and may be held for a while yet. */
	if (*host->mapping)
		csi_run(c,
			CRYPTSETUP("close", mapping_name(c, host), host->is_revoked ? "--deferred" : NULL));
}
