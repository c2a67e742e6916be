/*
 * read_loan.h: loans (rt.h) of a buffer that code further down fills.
 *
 * A disk that hangs may fill the buffer at any later time. So a borrower that gives up *spoils* the loan. Nobody may then read from the buffer
 * or into it, and its owner gets another from rt_loan_end(), with undefined content. None of these suspends.
 */
#ifndef OXBOW_RT_READ_LOAN_H
#define OXBOW_RT_READ_LOAN_H

#include "rt/rt.h"

/* As rt_loan_begin() and rt_loan_borrow(). Neither kind of borrower finds the other's loans. */
struct rt_loan *rt_read_loan_begin(struct rt_bufpool *pool, void *buf, size_t len_bytes);
struct rt_loan *rt_read_loan_borrow(struct rt *rt, void *data, size_t len_bytes);
void rt_read_loan_spoil(struct rt_loan *loan);
/* Is that byte part of a spoiled loan of this reactor, which its owner has not ended yet? */
bool rt_read_loan_is_spoiled(struct rt *rt, const void *data);

#endif
