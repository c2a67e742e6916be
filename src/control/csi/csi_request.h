/* csi_request.h: the parts that several requests have in common, checked: capabilities, capacity ranges and StorageClass parameters. */
#ifndef OXBOW_CONTROL_CSI_REQUEST_H
#define OXBOW_CONTROL_CSI_REQUEST_H

#include "control/csi/csi.h"
#include "control/csi/csi.pb-c.h"

/* Fails the call with CSI_INVALID unless it has an access type and an access mode. */
bool csi_capability_is_whole(struct csi_call *c, const Csi__VolumeCapability *how);
/* Why a whole capability is not supported; NULL: it is. */
const char *csi_capability_objection(struct csi_call *c, const Csi__VolumeCapability *how);
/* Both checks. `unsupported` is the code that this call has for a capability that is whole and not supported. */
bool csi_capability_check(struct csi_call *c, const Csi__VolumeCapability *how, enum csi_code unsupported);
bool csi_is_block(const Csi__VolumeCapability *how);
/* Several nodes may use the volume at once. */
bool csi_is_shared(const Csi__VolumeCapability *how);

/* The key of the publish context that ControllerPublishVolume sets to "true" for a read-only attachment. */
#define CSI_READ_ONLY_KEY "readonly"
/* NULL: it is not among them. */
const char *csi_pair_find(Csi__Pair *const *pairs, size_t count, const char *key);
Csi__Pair **csi_pair_list(struct csi_call *c, const char *key, const char *value);

/* A node's only topology segment, whose value is its name. */
#define CSI_SIZE_UNIT_BYTES 4096u
#define CSI_TOPOLOGY_KEY    "topology." CSI_DRIVER_NAME "/node"
/* The node that a topology (which may be NULL) names, or NULL. */
const char *csi_topology_node(const Csi__Topology *topology);
Csi__Topology *csi_topology_of(struct csi_call *c, const char *node);

#define CSI_SIZE_MAX_BYTES (128ull << 40)
#define CSI_XFS_MIN_BYTES  (300 * MiB) /* mkfs.xfs refuses less */

/* Fails the call if the range (which may be NULL) is negative or empty. */
bool csi_range_check(struct csi_call *c, const Csi__CapacityRange *range);
/* The smallest volume size in the range that is at least least_bytes; 0: the call has failed. */
uint64_t csi_size_choose(struct csi_call *c, const Csi__CapacityRange *range, uint64_t least_bytes);

#define CSI_LIMITS 7
enum { CSI_WORD_SIZE = 128 };

struct csi_class {
	uint64_t replicas; /* 0: a local volume */
	char spread[CSI_WORD_SIZE], locality[CSI_WORD_SIZE], tags[CSI_WORD_SIZE];
	bool has_policy; /* one of the three is given */
	bool has_locality;
	uint64_t min_in_sync;	    /* 0: not given */
	char quorum[CSI_WORD_SIZE]; /* "": not given */
	bool has_replicas,
		is_automatic; /* the class names a count; it follows the nodes, from `replicas` on */
	bool allows_degraded;
	bool restores_instantly;
	bool takes_luks;		/* a claim may restore itself from a LUKS container */
	bool encrypts, has_encryption;	/* the latter: the class says whether */
	char master_key[CSI_WORD_SIZE]; /* the name of a Secret; "": the default key */
	const char *labels, *schedules; /* as the request has them; NULL: not given */
	uint64_t limits[CSI_LIMITS];
};

/* What is not given has its default. */
bool csi_class_parse(struct csi_call *c, Csi__Pair *const *parameters, size_t count, struct csi_class *out);
/* The class that an existing volume has now. */
struct csi_class csi_class_of(const struct js *volume);
/* Applies the parameters of a VolumeAttributesClass. What is not given stays as it is. */
bool csi_class_modify(struct csi_call *c, Csi__Pair *const *parameters, size_t count,
		      struct csi_class *class);
/* The placement policy as the query of a request, for a volume whose primary is `node` (NULL: this one). */
const char *csi_class_query(struct csi_call *c, const struct csi_class *class, const char *node);
/* Adds the placement policy to the body of a request. */
void csi_class_policy(const struct csi_class *class, struct js *body);
/* The same for its encryption. */
void csi_class_encryption(const struct csi_class *class, struct js *body);
/* The parameter about encryption in which the volume differs from the class; NULL: none. A class that says nothing takes any. */
const char *csi_class_encryption_difference(const struct csi_class *class, const struct js *volume);
/* The body that sets its limits; NULL: it has none. */
struct js *csi_class_limits(const struct csi_class *class);
/* Gives the volume the labels and the schedules of the class, if it names any. Other labels stay; other schedules end. */
void csi_class_label(struct csi_call *c, const struct csi_class *class, const struct js *volume);
/* The name of a parameter in which the volume differs from the class; NULL: none. */
const char *csi_class_difference(const struct csi_class *class, const struct js *volume);

/* A volume, as the daemon shows it, for an answer (csi_create.c); and its health (csi_list.c). */
Csi__Volume *csi_volume_describe(struct csi_call *c, const struct js *volume);
Csi__VolumeCondition *csi_volume_condition(struct csi_call *c, const struct js *volume);

#endif
