/*
 * host_peer.h: evidence that a client runs on this machine (V11). A connection from a local address or on a unix socket is none: it may be the
 * end of a tunnel. Without evidence the answer is false, which costs speed and never data.
 *
 * The calls read only /proc and /sys, so they wait for no disk.
 */
#ifndef OXBOW_HOST_HOST_PEER_H
#define OXBOW_HOST_HOST_PEER_H

#include "base/base.h"

/* Does this process (0: not known) make NBD requests of its own? */
bool host_process_is_nbd_client(uint32_t pid);
/* Is it one of QEMU's programs, by its name? */
bool host_process_is_qemu(uint32_t pid);
/* Is this machine's kernel connecting an NVMe controller under that host NQN right now? */
bool host_kernel_is_connecting(const char *hostnqn);

#endif
