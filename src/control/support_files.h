/* support_files.h: the API's answers that go into a support bundle, whether `oxbow support` or the daemon collects them. */
#ifndef OXBOW_CONTROL_SUPPORT_FILES_H
#define OXBOW_CONTROL_SUPPORT_FILES_H

static const struct {
	const char *name, *target;
} support_files[] = {
	{"daemon/version.json", "/v1/version"},
	{"daemon/ready.json", "/v1/ready"},
	{"daemon/stats.json", "/v1/stats"},
	{"daemon/nodes.json", "/v1/nodes"},
	{"daemon/pools.json", "/v1/pools"},
	{"daemon/volumes.json", "/v1/volumes"},
	{"daemon/snapshots.json", "/v1/snapshots"},
	{"daemon/jobs.json", "/v1/jobs"},
	{"daemon/ended-jobs.json", "/v1/jobs?ended=true"},
	{"daemon/targets.json", "/v1/targets"},
	{"daemon/channels.json", "/v1/channels"},
	{"daemon/nvme.json", "/v1/nvme"},
	{"daemon/ublk.json", "/v1/ublk"},
	{"daemon/attachments.json", "/v1/attachments"},
	{"daemon/events.json", "/v1/events?limit=10000"},
	{"daemon/metrics.txt", "/metrics"},
};

#endif
