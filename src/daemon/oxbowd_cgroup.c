/* oxbowd_cgroup.c: see oxbowd_cgroup.h. */
#include "daemon/oxbowd_cgroup.h"

#include <limits.h>
#include <stdio.h>

/* The file's first or second word. 0 if that is missing, or no positive number: "max" and -1 mean no limit. */
static uint64_t number_read(const char *mount, const char *group, const char *name, bool is_second)
{
	char path[PATH_MAX + 64], text[64];
	snprintf(path, sizeof(path), "/sys/fs/cgroup%s%s/%s", mount, group, name);
	FILE *file = fopen(path, "re");
	if (!file)
		return 0;
	const char *word = fgets(text, sizeof(text), file);
	fclose(file);
	if (word && is_second)
		word = strchr(word, ' ');
	long long number = word ? strtoll(word, NULL, 10) : 0;
	return number > 0 ? (uint64_t)number : 0;
}

static uint64_t memory_of(const char *group)
{
	return u64_or(number_read("", group, "memory.max", false), UINT64_MAX);
}

static uint64_t version_1_memory_of(const char *group)
{
	return u64_or(number_read("/memory", group, "memory.limit_in_bytes", false), UINT64_MAX);
}

static uint64_t quota_cpus(uint64_t quota_us, uint64_t period_us)
{
	return quota_us && period_us ? u64_div_up(quota_us, period_us) : UINT64_MAX;
}

static uint64_t cpus_of(const char *group)
{
	return quota_cpus(number_read("", group, "cpu.max", false), number_read("", group, "cpu.max", true));
}

static uint64_t version_1_cpus_of(const char *group)
{
	return quota_cpus(number_read("/cpu", group, "cpu.cfs_quota_us", false),
			  number_read("/cpu", group, "cpu.cfs_period_us", false));
}

/* A line of /proc/self/cgroup is NUMBER:CONTROLLER,CONTROLLER:GROUP. Version 2 lists no controller, which "" matches. */
static uint64_t least_limit(const char *controller, uint64_t (*limit_of)(const char *group))
{
	char line[PATH_MAX];
	uint64_t least = UINT64_MAX;
	FILE *file = fopen("/proc/self/cgroup", "re");
	if (!file)
		return least;
	while (fgets(line, sizeof(line), file)) {
		char *group = line;
		strsep(&group, ":");
		char *controllers = strsep(&group, ":");
		bool matches = false;
		while (group && controllers && !matches)
			matches = strcmp(strsep(&controllers, ","), controller) == 0;
		if (!matches)
			continue;
		for (char *end = group + strcspn(group, "\n"); end; end = strrchr(group, '/')) {
			*end = '\0';
			least = u64_min(least, limit_of(group));
		}
	}
	fclose(file);
	return least;
}

uint64_t cgroup_memory_bytes(void)
{
	return u64_min(least_limit("", memory_of), least_limit("memory", version_1_memory_of));
}

uint64_t cgroup_cpus(void)
{
	return u64_min(least_limit("", cpus_of), least_limit("cpu", version_1_cpus_of));
}
