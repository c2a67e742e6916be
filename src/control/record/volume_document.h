/*
 * volume_document.h: documents that are stored under a volume's id. One can outlast its volume, so it says which incarnation it is about.
 */
#ifndef OXBOW_CONTROL_RECORD_VOLUME_DOCUMENT_H
#define OXBOW_CONTROL_RECORD_VOLUME_DOCUMENT_H

#include "base/incarnation.h"
#include "control/record/document.h"

/* Returns `value`. */
static inline struct js *volume_document_stamp(struct js *value, struct incarnation volume)
{
	js_set_u64(value, "volume_created_ms", incarnation_ms(volume));
	return value;
}

/* NULL if `d` is, or is about a deleted volume with that id. One that does not say which counts. */
static inline const struct js *volume_document_value(const struct document *d, struct incarnation volume)
{
	if (!d || uuid_is_nil(&volume.id))
		return d ? d->value : NULL;
	const struct incarnation own =
		incarnation_of_ms(volume.id, document_u64(d->value, "volume_created_ms"));
	return incarnation_differs(own, volume) ? NULL : d->value;
}

#endif
