/*
 * give_way.h: ends a controller's driver whose daemon is down.
 *
 * The sidecars that lead the cluster keep leading for as long as they run, and every claim would wait for this one daemon. They exit when
 * their driver does, and others take over. After their restart they stand for no election until Probe says that the daemon is back.
 */
#ifndef OXBOW_CSI_SERVER_GIVE_WAY_H
#define OXBOW_CSI_SERVER_GIVE_WAY_H

#define GIVE_WAY_S 15 /* longer than a restart of the daemon takes */

/* Also give way if a kubelet uses this driver. By default only one that serves nothing but sidecars does. Before the first call. */
void give_way_always(void);
/* For each call, by its gRPC path. The first Controller call starts the watch. From any thread; `socket_path` must stay valid. */
void give_way_note_call(const char *path, const char *socket_path);

#endif
