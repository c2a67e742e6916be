/* ganesha_preload.h: what oxbow-ganesha.so needs from the driver. */
#ifndef OXBOW_CSI_SERVER_GANESHA_PRELOAD_H
#define OXBOW_CSI_SERVER_GANESHA_PRELOAD_H

/* In the server's environment: the path of a folder on the volume that clients cannot reach. */
#define PRELOAD_FOLDER_VARIABLE "OXBOW_SHARE_FOLDER"
/* An empty file in that folder. When no inode is free, a client's record is a hard link to it. */
#define PRELOAD_SPARE_RECORD "record"

#endif
