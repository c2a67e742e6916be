/* nbd_tls.c: see nbd_tls.h. */
#include "data/frontend/nbd/nbd_tls.h"

#include "base/log.h"
#include "data/frontend/nbd/nbd_conn.h"

int nbd_tls_context_new(const struct nbd_tls_options *options, struct tls_context **out)
{
	const struct tls_files files = {.certificate_file = options->certificate_file,
					.key_file = options->key_file,
					.client_ca_file = options->client_ca_file};
	const char *what = "", *file = "", *because = "";
	int err = tls_context_new(&files, out, &what, &file, &because);
	if (err)
		LOG_ERROR("nbd.tls_unusable", "cannot set up TLS", F_STR("what", what), F_STR("file", file),
			  F_STR("because", because));
	return err;
}

/* Sessions hold their own reference to what they began with. */
int nbd_tls_reload(struct nbd_server *server, const struct nbd_tls_options *options)
{
	struct tls_context *loaded;
	assert(server->tls);
	int err = nbd_tls_context_new(options, &loaded);
	if (err)
		return err;
	tls_context_free(server->tls);
	server->tls = loaded;
	return 0;
}

int nbd_tls_start(const struct tls_context *context, struct link *link, const char **because)
{
	return tls_accept(context, link->conn, &link->tls, because);
}
