/*
 * oxbowd_certificates.c: reloads TLS files that have changed, and reports when each certificate expires.
 *
 * Files are compared by content, so it does not matter whether they are overwritten, renamed or reached through a link that changes, as in a
 * Kubernetes secret. A certificate and its key cannot change at one moment, so a change counts only when two looks in a row have seen it.
 */
#include "oxbowd_meta.h"

#include "base/crc32c.h"
#include "base/log.h"

#include <gnutls/x509.h>
#include <stdio.h>

#define LOOK_NS	       NS_PER_S
#define FILE_MAX_BYTES (1 * MiB)
#define WATCHES_MAX    3 /* the API, NBD, etcd */

struct contents {
	uint32_t crc;
	uint64_t expires_ns, ca_expires_ns; /* 0: there is no certificate */
};

struct watch {
	struct certificate_files files;
	struct contents seen, loaded;
	bool reload_failed;
};

static struct watch watches[WATCHES_MAX];
static size_t watch_count;

/* The earliest end of the certificates in a PEM text, as wall-clock time. 0: it has none. */
static uint64_t pem_expiry_ns(const char *pem)
{
	gnutls_x509_crt_t *list;
	unsigned count;
	uint64_t earliest_s = INT64_MAX / NS_PER_S;
	if (!pem)
		return 0;
	const gnutls_datum_t text = {(unsigned char *)(uintptr_t)pem, (unsigned)strlen(pem)};
	if (gnutls_x509_crt_list_import2(&list, &count, &text, GNUTLS_X509_FMT_PEM, 0) < 0)
		return 0;
	for (unsigned i = 0; i < count; i++) {
		earliest_s = u64_min(earliest_s, (uint64_t)gnutls_x509_crt_get_expiration_time(list[i]));
		gnutls_x509_crt_deinit(list[i]);
	}
	gnutls_free(list);
	return count ? earliest_s * NS_PER_S : 0;
}

/* On a worker thread. A file that cannot be read counts as empty. */
static void files_read(void *arg)
{
	struct watch *w = arg;
	const char *paths[] = {w->files.certificate, w->files.ca, w->files.key};
	struct text texts[ARRAY_COUNT(paths)] = {0};
	char block[4096];
	uint32_t crc = 0;
	for (size_t i = 0; i < ARRAY_COUNT(paths); i++) {
		FILE *file = paths[i] ? fopen(paths[i], "re") : NULL;
		size_t got_bytes, total_bytes = 0;
		while (file && total_bytes < FILE_MAX_BYTES &&
		       (got_bytes = fread(block, 1, sizeof(block), file)) > 0) {
			crc = crc32c(crc, block, got_bytes);
			total_bytes += got_bytes;
			if (i < 2)
				text_add_bytes(&texts[i], block, got_bytes);
		}
		if (file)
			fclose(file);
	}
	explicit_bzero(block, sizeof(block));
	if (crc != w->seen.crc)
		w->seen = (struct contents){crc, pem_expiry_ns(texts[0].data), pem_expiry_ns(texts[1].data)};
	for (size_t i = 0; i < ARRAY_COUNT(texts); i++)
		text_free(&texts[i]);
}

static void watch_main(void *arg)
{
	struct watch *w = arg;
	/* They may have changed since their server read them. */
	rt_offload(files_read, w);
	w->reload_failed = w->files.reload && w->files.reload() != 0;
	w->loaded = w->seen;
	for (uint32_t tried_crc = w->seen.crc;;) {
		uint32_t before_crc = w->seen.crc;
		fiber_sleep(LOOK_NS);
		rt_offload(files_read, w);
		if (w->seen.crc != before_crc || w->seen.crc == tried_crc)
			continue;
		tried_crc = w->seen.crc;
		w->reload_failed = w->files.reload && w->files.reload() != 0;
		if (w->reload_failed) {
			LOG_ERROR("certificate.reload_failed",
				  "the changed TLS files are unusable; the old certificate stays in use",
				  F_STR("use", w->files.use), F_STR("file", w->files.certificate));
			continue;
		}
		w->loaded = w->seen;
		LOG_INFO("certificate.reloaded", "new connections use the changed TLS files",
			 F_STR("use", w->files.use));
	}
}

void certificates_watch(const struct certificate_files *files)
{
	assert(watch_count < WATCHES_MAX);
	if (!files->certificate && !files->ca)
		return;
	struct watch *w = &watches[watch_count++];
	w->files = *files;
	fiber_spawn_big(rt_current(), "certificates", watch_main, w);
}

static size_t list_add_one(struct node_certificate *list, size_t count, struct node_certificate one)
{
	if (!one.expires_wall_ns)
		return count;
	assert(count < NODE_CERTIFICATES_MAX);
	list[count] = one;
	return count + 1;
}

size_t certificates_list(struct node_certificate out[NODE_CERTIFICATES_MAX])
{
	size_t count = 0;
	for (const struct watch *w = watches; w < watches + watch_count; w++) {
		count = list_add_one(
			out, count,
			(struct node_certificate){w->files.use, w->loaded.expires_ns, w->reload_failed});
		count = list_add_one(out, count,
				     (struct node_certificate){w->files.ca_use, w->loaded.ca_expires_ns});
	}
	/* A daemon has a join token or --metastore-cert, never both. */
	count = list_add_one(out, count,
			     (struct node_certificate){"etcd-client", pem_expiry_ns(metastore.ticket.cert)});
	count = list_add_one(out, count,
			     (struct node_certificate){"etcd-ca", pem_expiry_ns(metastore.ticket.ca)});

	struct meta_etcd_member members[META_ETCD_MEMBERS_MAX];
	size_t member_count = metastore.etcd ? meta_etcd_members(metastore.etcd, members) : 0;
	uint64_t earliest_ns = 0;
	for (size_t i = 0; i < member_count; i++) {
		uint64_t expires_ns = pem_expiry_ns(members[i].certificate);
		if (expires_ns && (!earliest_ns || expires_ns < earliest_ns))
			earliest_ns = expires_ns;
	}
	return list_add_one(out, count, (struct node_certificate){"etcd-server", earliest_ns});
}
