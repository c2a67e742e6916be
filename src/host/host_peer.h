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
/* Is it gone, or exiting? Linux closes a process's sockets in between. */
bool host_process_has_ended(uint32_t pid);
/* Is it one of QEMU's programs, by its name? */
bool host_process_is_qemu(uint32_t pid);
/* Is this machine's kernel connecting an NVMe controller under that host NQN right now? */
bool host_kernel_is_connecting(const char *hostnqn);
/* Each NVMe controller that this machine's kernel has, or is connecting, at a loopback address. Only root can have made one. */
void host_kernel_loopback_walk(void (*fn)(void *ctx, const char *subnqn, const char *hostnqn), void *ctx);
/* Of a TCP connection, as rt_conn_local and rt_conn_peer name it: is the peer's socket on this machine, and root's or this process's user's? A kernel
 * that tells no socket's owner (CONFIG_INET_DIAG) gives `if_unknown`. For one thread. */
bool host_socket_is_own(const char *local, const char *peer, bool if_unknown);

struct rt_conn;
/* A TCP connection fails once its peer has been unreachable for this long, whether idle or not (host_net.c). */
void host_conn_silence_limit_set(struct rt_conn *conn, uint64_t silence_ns);

#endif
