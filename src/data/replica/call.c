/* call.c: see call.h. */
#include "data/replica/call.h"

int replica_run(struct replica *r, const struct replica_call *a)
{
	const struct replica_ops *ops = r->ops;
	switch (a->verb) {
	case VERB_OPEN:
		return ops->open(r, a->number, a->id, a->out);
	case VERB_PING:
		return ops->ping(r, a->number);
	case VERB_CREATE:
		return ops->create(r, a->in);
	case VERB_CLONE:
		return ops->clone(r, a->in, a->id);
	case VERB_FLATTEN:
		return ops->flatten(r, a->flags);
	case VERB_ERASE:
		return ops->erase(r);
	case VERB_READ:
		return ops->read(r, a->out, a->offset_bytes, a->len_bytes);
	case VERB_WRITE:
		return ops->write(r, a->in, a->offset_bytes, a->len_bytes, a->flags);
	case VERB_ZERO:
		return ops->zero(r, a->offset_bytes, a->len_bytes, a->flags);
	case VERB_TRIM:
		return ops->trim(r, a->offset_bytes, a->len_bytes);
	case VERB_FLUSH:
		return ops->flush(r);
	case VERB_LOSE:
		return ops->lose(r, a->offset_bytes, a->len_bytes, a->flags);
	case VERB_REPAIR:
		return replica_repair(r, a->id, a->in, a->offset_bytes, a->len_bytes);
	case VERB_INTENTS_SET:
		return ops->intents_set(r, a->in);
	case VERB_MADE_GOOD:
		return ops->made_good(r);
	case VERB_LIST_CUT:
		return ops->list_cut(r, a->in);
	case VERB_LIST_KEEP:
		return ops->list_keep(r, a->id);
	case VERB_LIST_READ:
		return ops->list_read(r, a->id, a->number, a->out, a->count);
	case VERB_KEEP:
		return ops->keep(r, a->flags, a->in, (uint32_t)a->len_bytes);
	case VERB_SEAL:
		return ops->seal(r, a->number, a->id, a->name, a->created_wall_ns);
	case VERB_LAYER_DELETE:
		return ops->layer_delete(r, a->id);
	case VERB_LAYER_RENAME:
		return ops->layer_rename(r, a->id, a->name);
	case VERB_REVERT:
		return ops->revert(r, a->id, a->other_id);
	case VERB_GROW:
		return ops->grow(r, a->len_bytes);
	case VERB_LAYERS:
		return ops->layers(r, a->out, a->max, a->count, a->filled_count);
	case VERB_LAYER_READ:
		return ops->layer_read(r, a->id, a->out, a->offset_bytes, a->len_bytes);
	case VERB_LAYER_EXTENTS:
		return ops->layer_extents(r, a->id, a->other_id, a->offset_bytes, a->len_bytes, a->out,
					  a->max, a->count);
	case VERB_LAYER_CHANGES:
		return ops->layer_changes(r, a->id, a->other_id, a->offset_bytes, a->len_bytes, a->out,
					  a->max, a->count);
	case VERB_LAYER_CHECKSUMS:
		return ops->layer_checksums(r, a->id, a->offset_bytes, a->len_bytes, a->out);
	case VERB_LAYER_HASHES:
		return replica_layer_hashes(r, a->id, a->number, a->offset_bytes, a->len_bytes, a->out);
	case VERB_RAW_READ:
		return replica_raw_read(r, a->id, a->out, a->offset_bytes);
	case VERB_UNVERIFIED:
		return replica_unverified(r, a->id, a->offset_bytes, a->len_bytes, a->out);
	case VERB_REPLACE:
		return replica_replace(r, a->id, a->in, a->offset_bytes, a->len_bytes);
	case VERB_STORED_CHECKSUMS:
		return replica_stored_checksums(r, a->id, a->offset_bytes, a->len_bytes, a->out);
	case VERB_LOSE_WITH_CHECKSUMS:
		return replica_lose_with_checksums(r, a->in, a->offset_bytes, a->len_bytes, a->flags);
	case VERB_UNCHANGED_SKIP:
		return replica_unchanged_skip(r, a->id, a->other_id, a->offset_bytes, a->out);
	case VERB_SPACE:
		return replica_space(r, a->out);
	case VERB_LAYER_USAGE:
		return ops->layer_usage(r, a->id, a->out);
	case VERB_JOIN_BEGIN:
		return ops->join_begin(r, a->id, a->len_bytes);
	case VERB_FILL:
		return ops->fill(r, a->in, a->offset_bytes, a->len_bytes);
	case VERB_FILL_GROW:
		return ops->fill_grow(r, a->len_bytes);
	case VERB_FILL_SEAL:
		return ops->fill_seal(r, a->id, a->name, a->created_wall_ns);
	case VERB_JOIN_END:
		return ops->join_end(r);
	case VERBS:
		break;
	}
	return OXE_INVAL;
}
