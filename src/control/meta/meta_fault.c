/* meta_fault.c: see meta_fault.h. */
#include "control/meta/meta_fault.h"

#include "base/text.h"
#include "control/meta/meta_form.h"

static const struct {
	const char *reason, *message, *hint;
} kinds[] = {
	[META_FAULT_NONE] = {"", "", ""},
	[META_FAULT_UNREACHABLE] = {"MetastoreAway", "the metastore is unreachable",
				    "'oxbow cluster status' shows which etcd members respond"},
	[META_FAULT_TLS] = {"MetastoreTlsFailed", "TLS with etcd fails",
			    "check etcd's certificate and this node's. To replace those of your own etcd, "
			    "repeat 'oxbow cluster "
			    "init' on one node and 'oxbow cluster join' on the others, or update the "
			    "--metastore-ca, -cert and -key files"},
	[META_FAULT_NO_GATEWAY] =
		{"MetastoreNoGateway", "etcd's JSON gateway is disabled, or this is not etcd's client port",
		 "start etcd with --enable-grpc-gateway, or set 'enable-grpc-gateway: true' in "
		 "its configuration file"},
	[META_FAULT_DENIED] =
		{"MetastoreDenied",
		 "etcd's own authentication is enabled, and Oxbow cannot log in as an etcd user",
		 "run 'etcdctl auth disable', and protect etcd with --client-cert-auth instead"},
	[META_FAULT_QUOTA] = {"MetastoreFull", "etcd is out of space (NOSPACE alarm) and refuses changes",
			      "run 'etcdctl compact' and 'etcdctl defrag', or raise etcd's "
			      "--quota-backend-bytes; then run 'etcdctl alarm disarm'"},
	[META_FAULT_CORRUPT] = {"MetastoreCorrupt", "etcd has found its data corrupt (CORRUPT alarm)",
				"replace the member that 'etcdctl alarm list' names, then run 'etcdctl alarm "
				"disarm'"},
	[META_FAULT_DISK_FULL] = {"MetastoreFull", "the metastore is out of space: its file system is full",
				  "free up space on that file system (see 'df')"},
	[META_FAULT_LOCKED] = {"MetastoreLocked", "the metastore file is locked by another process",
			       "resume that process ('kill -CONT PID') or end it ('kill -KILL PID')"},
};

struct meta_fault meta_fault_of(enum meta_fault_kind kind, const char *detail)
{
	assert((size_t)kind < ARRAY_COUNT(kinds));
	struct meta_fault fault = {.kind = kind, .reason = kinds[kind].reason, .hint = kinds[kind].hint};
	char *message = mem_printf(*detail ? "%s (%s)" : "%s%s", kinds[kind].message, detail);
	text_utf8(fault.message, sizeof(fault.message), message);
	free(message);
	return fault;
}

bool meta_fault_get(const struct meta *m, struct meta_fault *out)
{
	*out = m->ops->fault ? m->ops->fault(m) : meta_fault_of(META_FAULT_NONE, "");
	return out->kind != META_FAULT_NONE;
}

bool meta_fault_is_specific(const struct meta_fault *fault)
{
	return fault->kind != META_FAULT_NONE && fault->kind != META_FAULT_UNREACHABLE;
}
