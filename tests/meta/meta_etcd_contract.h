/*
 * meta_etcd_contract.h: runs of the etcd form against members that do as they are told, each with a property that must hold. A property that does not
 * hold ends the process. meta_etcd_call_test runs them, meta_mutants_test with bugs planted.
 */
#ifndef OXBOW_CONTROL_META_META_ETCD_CONTRACT_H
#define OXBOW_CONTROL_META_META_ETCD_CONTRACT_H

/* A connection that was kept breaks after it took a change: in doubt, and the change was sent once. */
void etcd_run_broken_connection(void);
/* The same of a read: the next member answers it. */
void etcd_run_broken_read(void);
/* A member takes requests and says nothing: reads come from another, a change is in doubt, and either ends within 5 s. */
void etcd_run_silent_member(void);
/* Where nobody listens nothing was done, and that is said at once. */
void etcd_run_crowded(void);
void etcd_run_nobody(void);
/* What etcd says it did not do is no doubt; what it says it does not know is one. */
void etcd_run_refusals(void);

#endif
