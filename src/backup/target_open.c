/* target_open.c: recognises the format of a target. */
#include "backup/longhorn/longhorn.h"
#include "backup/objects/objects_versions.h"
#include "backup/repo/repo_immutable.h"
#include "backup/repo/repo_open.h"

int target_open(struct objects *store, const struct target_options *options, struct target **out,
		struct objects_why *why)
{
	int err = repo_open(store, options, out, why);
	if ((err == OXE_NOENT || err == OXE_CORRUPT) && repo_is_recoverable(store))
		return objects_fail(
			why, OXE_CORRUPT,
			"%s is an immutable target whose repo.json has been deleted or overwritten. %s",
			objects_url(store),
			uuid_is_nil(&options->expected_id)
				? "To restore from its locked versions, give --recover."
				: REPO_RECOVERY_ADVICE);
	if (err != OXE_NOENT || !uuid_is_nil(&options->expected_id))
		return err;
	err = longhorn_open(store, options, out, why);
	if (err != OXE_NOENT)
		return err;
	if (!options->may_create)
		return objects_fail(why, OXE_NOENT,
				    "%s holds no backups: it has neither Oxbow's repo.json nor Longhorn's "
				    "backupstore folder.",
				    objects_url(store));
	err = repo_create(store, options, why);
	return err ? err : repo_open(store, options, out, why);
}
