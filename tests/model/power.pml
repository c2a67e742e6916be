/*
 * power.pml: serving after a power loss (V6, V11; src/data/replication/trust/trust.h), for spin. tests/model/check runs it.
 *
 * One block lies on three machines. Any of them may lose power at any time, the primary may change, and any replica may be unreachable.
 * A write matters if it was flushed, or its client is still running. Sets of replicas are bit masks.
 *
 * Checked: a read finds the last write that matters, and a flush leaves it on every disk.
 * Left to majority.pml and the simulator: two primaries at once, writes in flight, torn blocks, failed pools and rebuilds.
 *
 * Each WITHOUT_ switch takes one part of the rules out, and must fail. So must each NEVER_ switch, which shows that a step is possible.
 */
#define BIT(r)	    (1 << (r))
#define HAS(s, r)   (((s) >> (r) & 1) != 0)
#define WHERE(test) (test(0) | test(1) << 1 | test(2) << 2)
#define NOBODY	    3	      /* as a note: no write is cached */
#define EARLIER(r)  (4 + (r)) /* as a note: for clients of an earlier boot of that machine */
#define SERVES	    (primary != NOBODY)

byte members = 7, has = 7, on_disk = 7; /* the last two: that write */
byte note[3] = NOBODY;
byte was_off; /* since its last resync */
byte later[3]; /* the replicas that have a later whole mark than this one */
byte primary = NOBODY, owed;
bool caches;	      /* the primary wants to */
byte client = NOBODY; /* the machine of an unflushed write's client */
hidden byte heard, sources;

#ifdef WITHOUT_KNOWING_THE_BOOT
#define IS_CLEAR(r) true
#else
#define IS_CLEAR(r) (note[r] == NOBODY || (note[r] > NOBODY && HAS(heard, note[r] - 4)))
#endif
#ifdef WITHOUT_STORING_FIRST
#define IS_TOLD(r) true
#else
#define IS_TOLD(r) (note[r] == primary)
#endif
#ifdef WITHOUT_WRITING_THROUGH
#define NONE_WAS_OFF !HAS(was_off, primary)
#else
#define NONE_WAS_OFF (was_off == 0)
#endif
#ifdef WITHOUT_KEEPING_THE_NOTE
#define MAY_BE_TOLD(r) true
#else
#define MAY_BE_TOLD(r) !HAS(owed, r)
#endif
#ifdef WITHOUT_WAITING_TO_FLUSH
#define MAY_FLUSH true
#else
#define MAY_FLUSH (owed == 0)
#endif

#define MARK(r) later[r] = (HAS(was_off, r) -> members & (later[r] | ~was_off) : 0)
#define IS_BEST(r) (later[r] == 0)
inline flush() {
	on_disk = has;
	MARK(0); MARK(1); MARK(2)
}

#define FORGET(r) note[r] = (HAS(members, r) -> note[r] : NOBODY)
inline go_on_with(set) {
	members = members & (set);
	has = has & members; was_off = was_off & members; owed = owed & members;
	FORGET(0); FORGET(1); FORGET(2);
	flush()
}

/* Before a request for the block, or in the background. Any of the best sources may be chosen. */
inline resync() {
	sources = (members != was_off -> members & ~was_off : members & WHERE(IS_BEST));
	assert((sources & ~has) == 0);
	has = members;
	flush()
}

#define AGE(k, r) note[k] = (note[k] == r -> EARLIER(r) : note[k])
inline power_loss(r) {
	/* A running primary knows whether any write is unflushed. */
	owed = owed | (on_disk != members && note[r] != NOBODY -> members & BIT(r) : 0);
	has = has & (on_disk | ~BIT(r));
	was_off = was_off | members & BIT(r);
	AGE(0, r); AGE(1, r); AGE(2, r);
	if
	:: client == r -> client = NOBODY; has = members; on_disk = members
	:: else
	fi;
	if
	:: primary == r || !SERVES -> primary = NOBODY; owed = 0; caches = false
	:: else
	fi
}

/* A primary starts on machine r, and goes on with the replicas that it hears if they are enough. */
inline start(r, set) {
	heard = set;
	owed = was_off & ~WHERE(IS_CLEAR);
	caches = false;
	if
	:: (members & heard & ~owed) != 0 || (members & ~heard) == 0 ->
#ifdef NEVER_GOES_ON
		assert((members & ~heard) == 0 || (members & heard & ~was_off) != 0);
#endif
		primary = r;
		go_on_with(heard)
	:: else -> primary = NOBODY; owed = 0
	fi
}

active [3] proctype machine()
{
	end: do
	:: d_step { power_loss(_pid) }
	:: d_step { start(_pid, 7) }
	:: d_step { start(_pid, BIT(_pid)) }
	:: d_step { start(_pid, BIT(_pid) | BIT((_pid + 1) % 3)) }
	:: d_step { start(_pid, BIT(_pid) | BIT((_pid + 2) % 3)) }
	:: d_step { SERVES && HAS(members, _pid) && MAY_BE_TOLD(_pid) -> note[_pid] = (caches -> primary : NOBODY) }
	:: d_step { SERVES && HAS(members, _pid) && (members & ~BIT(_pid) & ~owed) != 0 -> go_on_with(~BIT(_pid)) }
	od
}

active proctype requests()
{
	end: do
	:: d_step { SERVES -> caches = HAS(members, primary) }
	:: d_step { /* a cached write */
		caches && HAS(members, primary) && NONE_WAS_OFF && (members & ~WHERE(IS_TOLD)) == 0 ->
		assert(client == primary || on_disk == members); /* so its client's end loses no other's write */
		has = members; on_disk = 0; client = primary
	}
	:: d_step { SERVES -> has = members; on_disk = members; client = NOBODY } /* a durable write */
	:: d_step {
		SERVES && MAY_FLUSH ->
#ifdef NEVER_FLUSHES_EARLY
		assert(was_off == 0);
#endif
		flush(); assert(on_disk == members); client = NOBODY
	}
	:: d_step { SERVES -> resync() } /* a read */
	:: d_step { SERVES -> resync(); owed = 0 }
	:: d_step { SERVES -> resync(); owed = 0; was_off = 0; flush() }
	od
}
