/*
 * ublk_device.h: what is asked of one device, carried out on an engine that may come and go. Private to this directory.
 */
#ifndef OXBOW_DATA_FRONTEND_UBLK_UBLK_DEVICE_H
#define OXBOW_DATA_FRONTEND_UBLK_UBLK_DEVICE_H

#include "data/export/engine.h"
#include "data/frontend/delay.h"
#include "data/frontend/shard.h"

struct ublk_device {
	struct rt *rt; /* owns what requests use: the shard's, or the control reactor before there is one */
	struct shard *shard;		   /* of the reactor that serves blk */
	uint64_t lent_bytes;		   /* of its payloads */
	struct rt_blk *blk;		   /* NULL: none */
	struct engine *engine;		   /* NULL: requests wait for one */
	_Atomic bool engine_lost;	   /* what it answered, or who evicts, says that it is gone */
	bool giving_up;			   /* no engine will come: what waits for one fails */
	bool ended;			   /* no more requests will come, and all are done */
	uint32_t engine_users;		   /* requests inside the engine */
	struct delay delays[DELAY_LIMITS]; /* only payload memory is a limit of ours */
	struct waitq engine_came, engine_left;
	struct waitq *changed; /* its keeper's, on the control reactor: woken by engine_lost and ended */
	struct rt_group requests;
};

void ublk_device_init(struct ublk_device *d, struct waitq *changed);
/* Serve blk on the shard's reactor, until it is stopped: then `ended`. Requests for an engine of another reactor go there and back. */
void ublk_device_serve(struct ublk_device *d, struct rt_blk *blk, struct shard *shard);
void ublk_device_engine_set(struct ublk_device *d, struct engine *e);
/* Take the engine away and wait for those inside it. Returns it. Suspends. */
struct engine *ublk_device_engine_take(struct ublk_device *d);
/* From now on nothing waits for an engine. */
void ublk_device_give_up(struct ublk_device *d);

/* May this be carried out? 0, OXE_UNSUPPORTED, OXE_RANGE, OXE_ALIGN, OXE_TOOBIG or OXE_ROFS. */
OX_CHECKED int ublk_request_check(const struct rt_blk_request *r, const struct rt_blk_spec *spec);

#endif
