/*
 * meta_kube.h: the metastore in the Kubernetes API: the log of log/meta_log.h, in objects of one namespace.
 *
 *     Secret  oxbow-meta            the head
 *     Secret  oxbow-meta-PART       an immutable part
 *     Lease   oxbow-meta-LEASE      a heartbeat
 *
 * They are Secrets, and not custom resources, because records contain host keys. All have the label META_KUBE_LABEL.
 */
#ifndef OXBOW_CONTROL_META_META_KUBE_H
#define OXBOW_CONTROL_META_META_KUBE_H

#include "control/meta/kubernetes/kube_client.h"
#include "control/meta/log/meta_log.h"

#define META_KUBE_NAME	"oxbow-meta"
#define META_KUBE_LABEL "oxbow.storage/metastore"

struct meta_kube_options {
	struct kube_config config;
	const char *name;   /* of the head; NULL: META_KUBE_NAME */
	const char *holder; /* shown in Leases */
	struct meta_log_options log;
};

/* From a fiber. Copies the options, and does not wait for the server. */
struct meta *meta_kube_open(const struct meta_kube_options *options);

/* Name (what follows `prefix` and a dash), version, and the data or time to live of a Secret or Lease. OXE_PROTO. Pure. */
OX_CHECKED int meta_kube_object_read(const struct js *json, const char *prefix, struct log_object *object);

#endif
