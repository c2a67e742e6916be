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
/* Only so many calls are sent at once, and a renewal does not wait for them. */
void etcd_run_crowded(void);
/* Nor does a key under a lease. */
void etcd_run_leased_key(void);
/* A renewal needs no handshake, however many other calls are under way. */
void etcd_run_renewal_connection(void);
/* The connections of a burst of calls serve the next one. */
void etcd_run_bursts(void);
/* The client's thread stands still for longer than a call's limit, and the call is still answered. */
void etcd_run_stall(void);
/* A member answers everything but a watch: it counts as unreachable. */
void etcd_run_silent_watch(void);
/* Where nobody listens nothing was done, and that is said at once. */
void etcd_run_nobody(void);
/* What etcd says it did not do is no doubt; what it says it does not know is one. */
void etcd_run_refusals(void);

#endif
