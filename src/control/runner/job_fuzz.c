/* job_fuzz.c: any bytes as a job's record: refused, or a job that can be stored and read again in the same state. */
#include "control/runner/job_impl.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static bool job_read(const void *value, size_t len_bytes, struct job *out)
{
	char key[] = "job/68b33520-2d3c-4296-a44d-5b9ea3bab5cc";
	const struct meta_entry e = {.key = key,
				     .value = (void *)(uintptr_t)value,
				     .value_len_bytes = len_bytes,
				     .mod_revision = 1};
	struct facts f;
	facts_init(&f);
	bool is_job = facts_apply(&f, &e, 0) == 0 && job_decode(document_next(&f, DOCUMENT_JOB, NULL), out);
	facts_clear(&f);
	return is_job;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	struct job job, again;
	if (!job_read(data, size, &job))
		return 0;
	char *text = document_encode(job_encode(&job));
	bool is_job = job_read(text, strlen(text), &again);
	assert(is_job && again.state == job.state && again.error == job.error &&
	       again.done_bytes == job.done_bytes && uuid_equal(&again.claim, &job.claim) &&
	       js_equal(again.spec, job.spec));
	job_clear(&job);
	job_clear(&again);
	free(text);
	return 0;
}
