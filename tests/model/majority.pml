/*
 * majority.pml: the majority rule (V22, src/data/replication/membership/membership.h), for spin. tests/model/check runs it.
 *
 * Any step may happen at any time, or never. That covers crashes, partitions, stopped processes and outages of the metastore.
 * A primary may never learn that its swap has landed. One that lands late needs no step of its own: only the next primary reads the stored
 * set, and its claim voids every swap in flight. Sets of replicas are bit masks.
 *
 * Checked: a primary acknowledges and reads only with replicas that have every acknowledged write, and the recorded set always has one.
 * Left to the simulator: power loss, restored disks and metastores, and the steps of a rebuild.
 *
 * Each WITHOUT_ switch takes one part of the rule out, and must fail.
 */
#define ALL		((1 << REPLICAS) - 1)
#define COUNT(s)	(((s) & 1) + ((s) >> 1 & 1) + ((s) >> 2 & 1) + ((s) >> 3 & 1) + ((s) >> 4 & 1))
#define MAJORITY(s, of) (2 * COUNT((s) & (of)) > COUNT(of))
#define WITHIN(s, of)	(((s) & ~(of)) == 0)

/* The metastore. Primaries take over in the order of their numbers, so the last that has is the owner. */
byte stored_set = ALL, stored_epoch, claims;
bool stored_must_wait;

/* The replicas. A note is the part of the metadata copy that names dropped replicas. */
byte has_all = ALL;
byte fence[REPLICAS], note_epoch[REPLICAS], note[REPLICAS];

typedef Primary {
	byte epoch;	 /* 0: it has not taken over yet */
	byte recorded;	 /* the stored set, as last known */
	byte set;	 /* with which it works */
	byte dropped;	 /* what it puts into notes */
	byte latest;	 /* the epoch of the latest note that it has read */
	byte heard;	 /* replicas that it has opened, */
	byte open;	 /* and that no later primary has */
	byte noted;	 /* replicas that have stored its present note */
	byte lease;	 /* the set of its read lease; 0: none */
	bool is_current; /* no earlier primary's note can matter any more */
	bool must_wait
};
Primary primaries[PRIMARIES];
bool any_has_left; /* until then all replicas are alike, so replica 0 may as well be the first */
hidden byte i;

#define P	 primaries[p]
#define BIT	 (1 << r)
#define IS_OWNER (claims == p + 1)

#ifdef WITHOUT_MAJORITY_TO_GO_ON
#define MAY_GO_ON(s) true
#else
#define MAY_GO_ON(s) MAJORITY(s, P.recorded)
#endif

#ifdef WITHOUT_MAJORITY_TO_TAKE_OVER
#define KNOWS_SET (P.epoch && (P.is_current || (P.heard & P.recorded)))
#else
#define KNOWS_SET (P.epoch && (P.is_current || !MAJORITY(~P.heard, P.recorded)))
#endif

#ifdef WITHOUT_STORING_FIRST
#define IS_NOTED true
#else
#define IS_NOTED (!P.dropped || WITHIN(P.set, P.noted))
#endif

#ifdef WITHOUT_CARRYING_NOTES
#define NOTE (P.is_current -> P.dropped : 0)
#else
#define NOTE P.dropped
#endif

#define SERVES	 (P.is_current && !P.must_wait && (P.set | P.dropped) == P.recorded && IS_NOTED)
#define PROPOSAL (P.set & ~P.dropped)

proctype primary(byte p)
{
end:	do
	:: d_step { /* takes over */
		claims == p && stored_epoch < EPOCHS;
		claims++;
		stored_epoch++;
		P.epoch = stored_epoch;
		P.recorded = stored_set;
		P.set = stored_set;
		P.must_wait = stored_must_wait
	   }
	:: d_step { /* has heard every replica, and none was dropped */
		P.epoch && !P.is_current && WITHIN(P.recorded, P.heard) && !P.dropped && P.set == P.recorded;
		P.is_current = true;
		P.latest = 0
	   }
	:: d_step { /* its swap lands */
		IS_OWNER && stored_epoch < EPOCHS && KNOWS_SET && (PROPOSAL & P.heard) && PROPOSAL != stored_set;
		P.set = PROPOSAL;
		stored_must_wait = P.must_wait || !WITHIN(P.recorded & ~P.set, P.heard);
		stored_set = P.set;
		stored_epoch++;
		assert(stored_set & has_all)
	   }
	:: d_step { /* learns that the set is recorded */
		IS_OWNER && stored_epoch > P.epoch && stored_set == P.set;
		P.epoch = stored_epoch;
		P.recorded = stored_set;
		P.dropped = 0;
		P.noted = 0;
		P.latest = 0;
		P.is_current = true;
#ifndef WITHOUT_WAITING_FOR_LEASES
		P.must_wait = stored_must_wait
#endif
	   }
	:: d_step { /* waits until every lease that cannot be renewed has ended */
		P.must_wait && KNOWS_SET;
		for (i : 0 .. PRIMARIES - 1) {
			primaries[i].lease = (WITHIN(primaries[i].lease, primaries[i].open) -> primaries[i].lease : 0)
		}
		P.must_wait = false
	   }
	:: d_step { /* acknowledges a write, and renews its lease */
		SERVES && WITHIN(P.set, P.open);
		assert(WITHIN(P.set, has_all));
#ifdef NEVER_GOES_ON /* must fail too: the rule does let a write through that the stored set does not know of */
		assert(WITHIN(stored_set, P.set));
#endif
		has_all = P.set;
		P.lease = P.set
	   }
	:: d_step { /* reads, with a lease from every replica of its set (V5) */
		SERVES && WITHIN(P.set, P.lease);
		assert(WITHIN(P.set & P.open, has_all))
	   }
	od
}

proctype session(byte p; byte r)
{
end:	do
	:: d_step { /* opens, and so fences, the replica; the notes of the latest epoch count */
		P.epoch > fence[r] && !(P.heard & BIT);
		fence[r] = P.epoch;
		for (i : 0 .. PRIMARIES - 1) {
			primaries[i].open = primaries[i].open & ~BIT
		}
		P.open = P.open | BIT;
		P.heard = P.heard | BIT;
		if
		:: !P.is_current && (P.recorded & BIT) && note_epoch[r] >= P.latest ->
			P.dropped = (note_epoch[r] == P.latest -> P.dropped : 0) | (note[r] & P.recorded);
			P.latest = note_epoch[r]
		:: else
		fi
	   }
	:: d_step { /* gives the replica up: by a note if that is allowed, else it needs the metastore */
		KNOWS_SET && (P.set & BIT) && P.set != BIT && (any_has_left || r == 0) && WITHIN(P.set, P.recorded) &&
			(IS_OWNER || (P.is_current && MAY_GO_ON(P.set & ~BIT)));
		any_has_left = true;
		P.set = P.set & ~BIT;
		if
		:: P.is_current && !P.must_wait && (P.heard & BIT) && MAY_GO_ON(P.set) ->
			P.dropped = P.dropped | BIT;
			P.noted = 0
		:: else
		fi
	   }
	:: d_step { /* stores its note there */
		KNOWS_SET && (PROPOSAL & P.open & BIT);
		note[r] = NOTE;
		note_epoch[r] = P.epoch;
		P.noted = (P.is_current && P.dropped -> P.noted | BIT : 0)
	   }
	:: d_step { /* has rebuilt it; it serves again once it knows that to be recorded */
		SERVES && P.set == P.recorded && !(P.set & BIT) && WITHIN(P.set | BIT, P.open);
		assert(WITHIN(P.set, has_all));
		has_all = has_all | BIT;
		P.set = P.set | BIT
	   }
	od
}

init
{
	byte p, r;
	atomic {
		/* The first primary serves. */
		claims = 1;
		stored_epoch = 1;
		P.epoch = 1;
		P.recorded = ALL;
		P.set = ALL;
		P.heard = ALL;
		P.open = ALL;
		P.lease = ALL;
		P.is_current = true;
		for (r : 0 .. REPLICAS - 1) {
			fence[r] = 1;
			note_epoch[r] = 1
		}
		for (p : 0 .. PRIMARIES - 1) {
			run primary(p);
			for (r : 0 .. REPLICAS - 1) {
				run session(p, r)
			}
		}
	}
}
