/*
 * peer_features.h: what a node of the previous release can do, as one table from each feature to the first release that has it.
 *
 *     if (!release_has(node->release, FEATURE_RELAYED_HOSTS))
 *
 * Code asks for a feature, and never compares a release or a protocol level; tests/check_includes.py checks that. So the uses of a row
 * are all the code that works around such nodes. Each release deletes the rows of the one before, and raises the oldest peer.
 */
#ifndef OXBOW_BASE_PEER_FEATURES_H
#define OXBOW_BASE_PEER_FEATURES_H

/* What a daemon can do: that of the release, and of all before it. Stored as numbers, so only add to it. */
enum release {
	RELEASE_UNNAMED =
		0, /* this and the numbers up to 3 are of releases that cannot run beside this one */
	RELEASE_0_5 = 4,
	RELEASE_0_6 = 5,
	RELEASE_OLDEST_PEER = RELEASE_0_5,
	RELEASE_CURRENT = RELEASE_0_6
};

/* The minor version of the replication protocol that RELEASE_OLDEST_PEER speaks. */
#define WIRE_MINOR_OLDEST_PEER 11u

/* Of a node's daemon. Each value is the first release that has the feature. */
enum release_feature {
	FEATURE_RELAYED_HOSTS = RELEASE_0_6,   /* takes the NVMe connections that another node relays */
	FEATURE_SAFE_DEFAULTS = RELEASE_0_6,   /* reads an absent setting as the safe value */
	FEATURE_ONE_POOL_FORMAT = RELEASE_0_6, /* writes to no pool of format 3, and reads STORE_FORMAT */
	FEATURE_IMAGES_AS_BYTES = RELEASE_0_6, /* passes the pieces of an image on without base64 */
	FEATURE_DETOURS = RELEASE_0_6, /* answers questions about ways, and passes a forwarded client on */
	FEATURE_SELECTED_FIELDS = RELEASE_0_6, /* takes "fields" in GET /v1/health/report */
};

static inline bool release_has(enum release release, enum release_feature feature)
{
	return (unsigned)release >= (unsigned)feature;
}

static inline bool release_is_supported(enum release release)
{
	return release >= RELEASE_OLDEST_PEER;
}

static inline bool wire_is_supported(unsigned minor)
{
	return minor >= WIRE_MINOR_OLDEST_PEER;
}

#endif
