/* csi_files.h: this host's files, for the CSI verbs. */
#ifndef OXBOW_CSI_SERVER_CSI_FILES_H
#define OXBOW_CSI_SERVER_CSI_FILES_H

#include "control/csi/csi.h"

extern const struct csi_files csi_host_files;

#endif
