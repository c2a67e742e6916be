/* smart_report.h: a disk's health from the JSON of smartctl 7, for ATA, SCSI and NVMe. Pure. */
#ifndef OXBOW_DAEMON_SMART_REPORT_H
#define OXBOW_DAEMON_SMART_REPORT_H

#include "control/pool/pools.h"

/* Leaves the devices' names, and the model and serial number if the text has none. False, and `out` stays: the text has no health, as when the disk sleeps or cannot be asked. */
bool smart_report_decode(const char *text, size_t len_bytes, struct disk_health *out);

#endif
