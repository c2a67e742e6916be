/*
 * recent.pml: recent lists (V6, V19; src/data/replication/changes/changes.h), for spin. tests/model/check runs it.
 *
 * One block lies on two replicas, and its versions are the numbers of its writes. At any time the primary may be replaced, and a replica be killed or
 * lose power. Recovery may then find any write rotten that no durable flush mark covers. A client of cached writes runs on the machine of replica 0.
 *
 * Checked: outside a resync and a write, the replicas are equal. They have the last write that matters, unless both have lost it.
 * So is the return of a replica that leaves at any moment: it is equal to the other's sealed layer, unless a list names the block.
 * Left to power.pml and the simulator: the order of several power losses, lists that overflow, and writes of less than a block.
 *
 * Each WITHOUT_ switch takes one part of the rules out, and must fail. So must each NEVER_ switch, which shows that a step is possible.
 */
#ifndef WRITES
#define WRITES 2
#endif
#ifndef CRASHES
#define CRASHES 2
#endif
#define BIT(n)	  (1 << (n))
#define HAS(s, n) (((s) >> (n) & 1) != 0)
#define MAX(a, b) ((a) > (b) -> (a) : (b))

/* A replica. The sets have a bit for each version. */
byte version[2], settled[2];
byte unsettled[2], unflushed[2]; /* records in its journal */
byte listed[2];			 /* entries of its list */
byte rejected[2];		 /* the entry that recovery has added; 0: none, or a later one follows it */
byte floor_of[2];
bool flag, may_lack[2];

/* The primary. */
byte last, pending; /* the write in flight, and the replicas that have yet to do it */
bool is_cached, resyncs;
byte unnumbered; /* versions that were sent without a number, as an older primary sends all */
byte cut;	 /* the first number after it; 0: none */
bool cut_is_flushed;

byte acknowledged, flushed; /* the versions that matter */
byte crashes;
hidden byte v, kept, found, source, rank[2], further[2];

inline flush(r) {
	unflushed[r] = 0;
#ifndef WITHOUT_THE_SECOND_FLUSH
	if
	:: unsettled[r] & unnumbered -> settle(r)
	:: else
	fi
#endif
}

inline settle(r) {
	settled[r] = version[r]; unsettled[r] = 0; unflushed[r] = 0
}

#ifdef WITHOUT_ALL_LISTS
#define IS_LISTED (listed[1] || rejected[1])
#else
#define IS_LISTED (listed[0] || listed[1] || rejected[0] || rejected[1])
#endif

inline gather() {
	resyncs = IS_LISTED; is_cached = false; cut = 0; cut_is_flushed = false
}

/* The journal survives up to the record of `upto`, and the data of the versions in `whole`. */
inline recover(r, upto, whole) {
	kept = ~(unflushed[r] & ~(BIT(upto + 1) - 1)) & 255;
	listed[r] = listed[r] & kept;
	version[r] = settled[r]; found = 0;
	for (v : 1 .. WRITES) {
		if
		:: HAS(unsettled[r] & kept & whole, v) -> version[r] = v; found = 0
		:: HAS(unsettled[r] & kept & ~whole & ~unnumbered, v) && !found -> found = v
		:: else
		fi
	}
#ifndef WITHOUT_LISTING_REJECTIONS
	rejected[r] = (found -> found : rejected[r]);
#endif
	settle(r)
}

/* It has every write whose number, doubled, is below this. */
inline rank_of(r) {
	rank[r] = 2 * floor_of[r]; further[r] = false;
	for (v : 1 .. WRITES) {
		further[r] = (HAS(listed[r], v) -> HAS(unnumbered, v) : further[r]);
		rank[r] = (HAS(listed[r] & ~unnumbered, v) -> 2 * v + 1 : rank[r])
	}
	rank[r] = (rejected[r] -> 2 * rejected[r] : rank[r])
}

#define OTHER (1 - source)
/* Replica 1 is owed the cached writes of a client that still runs. */
#define IS_OWED(r) (r == 1 && may_lack[1] && acknowledged != flushed)
#define HAS_ALL (!rejected[OTHER] && !IS_OWED(OTHER))
#define IS_AHEAD (rank[OTHER] > rank[source])
#ifdef WITHOUT_NUMBERS
#define IS_NEWER (rejected[source] && !rejected[OTHER])
#else
#define IS_NEWER ((rejected[source] && (IS_AHEAD || (HAS_ALL && (!may_lack[OTHER] || may_lack[source] || further[OTHER])))) || (HAS_ALL && IS_AHEAD && rank[OTHER] % 2))
#endif

inline one_of(n, set) {
	if
	:: n = 0
	:: HAS(set, 1) -> n = 1
	:: HAS(set, 2) -> n = 2
	:: HAS(set, 3) -> n = 3
	fi
}

active [2] proctype replica()
{
	byte upto, whole;
	bool loses_power;
	end: do
	:: d_step {
		HAS(pending, _pid) ->
		pending = pending & ~BIT(_pid);
		listed[_pid] = listed[_pid] | BIT(last);
		rejected[_pid] = (HAS(unnumbered, last) -> rejected[_pid] : 0);
		version[_pid] = last;
		unsettled[_pid] = unsettled[_pid] | BIT(last); unflushed[_pid] = unflushed[_pid] | BIT(last);
		if
		:: !is_cached -> flush(_pid)
		:: else
		fi;
		acknowledged = (pending -> acknowledged : last);
		flushed = (pending || is_cached -> flushed : last);
		is_cached = is_cached && pending
	}
	:: d_step { settle(_pid) }
	:: d_step { /* a trim, which may reach only one of them */
#ifndef WITHOUT_FLUSHING_BEFORE_A_TRIM
		cut_is_flushed &&
#endif
#ifndef WITHOUT_RESYNCING_BEFORE_A_TRIM
		!resyncs &&
#endif
		cut ->
		listed[_pid] = listed[_pid] & ~(BIT(cut) - 1); rejected[_pid] = 0;
#ifndef WITHOUT_THE_FLOOR
		floor_of[_pid] = cut
#endif
	}
	:: atomic {
		crashes < CRASHES -> crashes++;
		if
		:: loses_power = true; one_of(upto, unflushed[_pid])
		:: upto = WRITES
		fi;
		one_of(whole, unsettled[_pid]);
		d_step {
			/* Only a write that was flushed is promised to survive rot. */
			whole = BIT(whole) | (loses_power -> 0 : unflushed[_pid] & ~(pending -> BIT(last) : 0));
			recover(_pid, upto, whole);
			may_lack[_pid] = may_lack[_pid] || (loses_power && (flag || listed[_pid]));
			flushed = (MAX(version[0], version[1]) < flushed -> 0 : flushed);
			acknowledged = ((loses_power && _pid == 0) || version[0] < acknowledged -> flushed : acknowledged);
			/* A running primary looks at the lists only if the replica reports something. */
			if
			:: pending || may_lack[_pid] || rejected[_pid] -> pending = 0; gather()
			:: else
			fi;
			upto = 0; whole = 0; loses_power = false
		}
	}
	:: d_step { /* the resync, with this one as the source that the rules of power loss allow */
		resyncs && (!may_lack[_pid] || (may_lack[1 - _pid] && !IS_OWED(_pid))) ->
		source = _pid;
		rank_of(0); rank_of(1);
#ifdef NEVER_RESCUES
		assert(version[source] >= flushed);
#endif
		source = (IS_NEWER -> OTHER : source);
		if
		:: version[0] != version[1] -> version[OTHER] = version[source]; settle(0); settle(1)
		:: else
		fi;
		resyncs = false
	}
	od
}

#ifdef WITHOUT_THE_FLAG
#define MAY_CACHE true
#else
#define MAY_CACHE flag
#endif

active proctype primary()
{
	end: do
	:: atomic {
		!pending && !resyncs && last < WRITES ->
		last++; pending = 3;
		if
		:: is_cached = false
#ifdef WITHOUT_WRITING_THROUGH_AFTER_A_REJECTION
		:: MAY_CACHE && !may_lack[0] && !may_lack[1] -> is_cached = true
#else
		:: MAY_CACHE && !may_lack[0] && !may_lack[1] && !rejected[0] && !rejected[1] -> is_cached = true
#endif
		fi;
		if
		:: unnumbered = unnumbered | BIT(last)
		:: skip
		fi
	}
	:: d_step { !resyncs -> flush(0); flush(1); flushed = acknowledged; may_lack[0] = false; may_lack[1] = false }
	:: d_step { !flag && !pending -> flag = true; flush(0); flush(1) }
	:: d_step {
		flag && !pending ->
#ifndef WITHOUT_FLUSHING_BEFORE_THE_FLAG_GOES
		flush(0); flush(1);
#endif
		flag = false
	}
	:: d_step { last && cut <= last -> cut = last + 1; cut_is_flushed = false }
	:: d_step { /* a progress mark */
#ifndef WITHOUT_WAITING_FOR_WRITES
		(!pending || last >= cut) &&
#endif
		cut -> flush(0); flush(1); cut_is_flushed = true
	}
	:: d_step { pending = 0; flush(0); flush(1); gather() } /* another primary */
	:: d_step { !pending && !resyncs -> assert(version[0] == version[1] && version[0] >= acknowledged) }
	:: assert(version[0] == version[1] || IS_LISTED) /* a replica leaves */
	od
}
