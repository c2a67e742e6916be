/* engine_lent.h: requests on a frontend's pooled buffer, which a local replica then need not copy. */
#ifndef OXBOW_DATA_EXPORT_ENGINE_LENT_H
#define OXBOW_DATA_EXPORT_ENGINE_LENT_H

#include "data/export/engine.h"
#include "rt/read_loan.h"

/* As engine_read, to the start of a buffer of that pool. *buf may be another buffer afterwards. */
OX_CHECKED static inline int engine_read_lent(struct engine *e, struct rt_bufpool *pool, void **buf,
					      size_t buf_bytes, uint64_t offset_bytes, uint64_t len_bytes)
{
	struct rt_loan *loan =
		len_bytes >= RT_LOAN_BYTES_MIN ? rt_read_loan_begin(pool, *buf, buf_bytes) : nullptr;
	const int err = engine_read(e, *buf, offset_bytes, len_bytes);
	if (!loan)
		return err;
	const bool is_spoiled = rt_read_loan_is_spoiled(rt_current(), *buf);
	*buf = rt_loan_end(loan);
	return is_spoiled ? engine_read(e, *buf, offset_bytes, len_bytes) : err;
}

/* As engine_write, from the start of such a buffer. *buf may be another with the same content afterwards. */
OX_CHECKED static inline int engine_write_lent(struct engine *e, struct rt_bufpool *pool, void **buf,
					       size_t buf_bytes, uint64_t offset_bytes, uint64_t len_bytes,
					       unsigned vol_flags)
{
	struct rt_loan *loan = len_bytes >= RT_LOAN_BYTES_MIN ? rt_loan_begin(pool, *buf, buf_bytes) : NULL;
	const int err = engine_write(e, *buf, offset_bytes, len_bytes, vol_flags);
	if (loan)
		*buf = rt_loan_end(loan);
	return err;
}

#endif
