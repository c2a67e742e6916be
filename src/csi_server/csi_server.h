/* csi_server.h: gRPC in front of the CSI verbs (control/csi). */
#ifndef OXBOW_CSI_SERVER_CSI_SERVER_H
#define OXBOW_CSI_SERVER_CSI_SERVER_H

/* Answers calls at `endpoint` ("unix:...") by asking the daemon at `socket_path`. Returns only if it cannot start, with an exit status. */
int csi_serve(const char *endpoint, const char *socket_path);

#endif
