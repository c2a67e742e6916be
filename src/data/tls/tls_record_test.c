/* tls_record_test.c: our records against libssl's, in both directions. */
#include "base/prng.h"
#include "base/test.h"
#include "doubles/tls_peer.h"

#include <pthread.h>

#define DATA_BYTES (100 * KiB)

static uint8_t sent[DATA_BYTES], received[2 * DATA_BYTES], wire[4 * DATA_BYTES];
static struct tls_pair pair;

/* We are the client. */
static struct tls_records *begin(enum tls_hash hash, uint64_t records_per_key)
{
	struct prng rng;
	prng_seed(&rng, 1);
	prng_fill(&rng, sent, sizeof(sent));
	tls_pair_begin(&pair, hash);
	return tls_pair_records(&pair, PEER_CLIENT, records_per_key);
}

static void end(struct tls_records *r)
{
	tls_records_free(r);
	tls_pair_end(&pair);
}

/* Returns how many bytes it took beyond the data. */
static size_t libssl_reads_ours(struct tls_records *r, size_t record_bytes)
{
	const struct rt_iovec parts[] = {{sent, 7},
					 {sent, 0},
					 {sent + 7, 20000},
					 {sent + 20007, 72},
					 {sent + 20079, 4096},
					 {sent + 24175, DATA_BYTES - 24175}};
	struct tls_cursor from = {parts};
	size_t wire_bytes = 0, got_bytes;
	for (size_t at = 0; at < DATA_BYTES; at += record_bytes) {
		const size_t len_bytes = u64_min(record_bytes, DATA_BYTES - at);
		const size_t bytes = tls_records_seal(r, &from, len_bytes, wire + wire_bytes);
		CHECK(bytes > len_bytes && bytes <= len_bytes + TLS_SEAL_EXTRA);
		wire_bytes += bytes;
	}
	peer_input(&pair, PEER_SERVER, wire, wire_bytes);
	CHECK_OK(peer_read(&pair, PEER_SERVER, received, sizeof(received), &got_bytes));
	CHECK(got_bytes == DATA_BYTES && memcmp(received, sent, DATA_BYTES) == 0);
	return wire_bytes - DATA_BYTES;
}

/* The wire arrives in pieces of one size, and is read in pieces of another. */
static int wire_open(struct tls_records *r, size_t wire_bytes, size_t arrival_bytes, size_t read_bytes,
		     size_t *total_bytes)
{
	size_t at = 0, arrived = 0, used_bytes, got_bytes = 0;
	for (*total_bytes = 0; got_bytes || arrived < wire_bytes; *total_bytes += got_bytes) {
		arrived = got_bytes ? arrived : u64_min(arrived + arrival_bytes, wire_bytes);
		const int err = tls_records_open(r, wire + at, arrived - at, &used_bytes,
						 received + *total_bytes, read_bytes, &got_bytes);
		if (err)
			return err;
		at += used_bytes;
	}
	return 0;
}

static void we_read_libssls(struct tls_records *r, size_t arrival_bytes, size_t read_bytes)
{
	size_t got_bytes;
	CHECK_EQ(SSL_write(pair.ssl[PEER_SERVER], sent, DATA_BYTES), DATA_BYTES);
	CHECK_OK(wire_open(r, peer_output(&pair, PEER_SERVER, wire, sizeof(wire)), arrival_bytes, read_bytes,
			   &got_bytes));
	CHECK(got_bytes == DATA_BYTES && memcmp(received, sent, DATA_BYTES) == 0);
}

TEST(each_reads_what_the_other_has_sealed_with_either_hash_and_in_any_pieces)
{
	static const size_t sizes[] = {1, 72, TLS_RECORD_BYTES - 1, TLS_RECORD_BYTES, DATA_BYTES};
	for (enum tls_hash hash = TLS_SHA256; hash <= TLS_SHA384; hash++) {
		struct tls_records *r = begin(hash, TLS_RECORDS_PER_KEY);
		libssl_reads_ours(r, TLS_RECORD_BYTES);
		libssl_reads_ours(r, 100);
		for (size_t i = 0; i < ARRAY_COUNT(sizes) * ARRAY_COUNT(sizes); i++)
			we_read_libssls(r, sizes[i / ARRAY_COUNT(sizes)], sizes[i % ARRAY_COUNT(sizes)]);
		end(r);
	}
}

TEST(a_key_is_replaced_at_its_limit)
{
	for (enum tls_hash hash = TLS_SHA256; hash <= TLS_SHA384; hash++) {
		struct tls_records *r = begin(hash, 10);
		CHECK_EQ(libssl_reads_ours(r, KiB), 100 * 22 + 9 * 27);
		end(r);
	}
}

TEST(a_peer_whose_key_has_reached_the_limit_is_asked_once_to_replace_it)
{
	struct tls_records *r = begin(TLS_SHA256, 20);
	for (int i = 0; i < 3; i++)
		we_read_libssls(r, DATA_BYTES, DATA_BYTES);
	CHECK_EQ(libssl_reads_ours(r, TLS_RECORD_BYTES), 7 * 22 + 27);
	CHECK_EQ(SSL_get_key_update_type(pair.ssl[PEER_SERVER]), SSL_KEY_UPDATE_NOT_REQUESTED);
	we_read_libssls(r, DATA_BYTES, DATA_BYTES);
	CHECK_EQ(libssl_reads_ours(r, TLS_RECORD_BYTES), 7 * 22);
	end(r);
}

TEST(a_key_update_is_followed_and_answered_if_the_peer_asks_for_that)
{
	struct tls_records *r = begin(TLS_SHA256, TLS_RECORDS_PER_KEY);
	SSL_key_update(pair.ssl[PEER_SERVER], SSL_KEY_UPDATE_NOT_REQUESTED);
	we_read_libssls(r, 3, 1000);
	CHECK_EQ(libssl_reads_ours(r, KiB), 100 * 22);
	SSL_key_update(pair.ssl[PEER_SERVER], SSL_KEY_UPDATE_REQUESTED);
	we_read_libssls(r, DATA_BYTES, DATA_BYTES);
	CHECK_EQ(libssl_reads_ours(r, KiB), 100 * 22 + 27);
	end(r);
}

TEST(padding_and_tickets_are_passed_over)
{
	struct tls_records *r = begin(TLS_SHA256, TLS_RECORDS_PER_KEY);
	SSL_set_block_padding(pair.ssl[PEER_SERVER], 3000);
	SSL_set_max_send_fragment(pair.ssl[PEER_SERVER], 5000);
	CHECK_EQ(SSL_new_session_ticket(pair.ssl[PEER_SERVER]), 1);
	we_read_libssls(r, 999, 4999);
	we_read_libssls(r, DATA_BYTES, DATA_BYTES);
	end(r);
}

TEST(a_goodbye_is_understood_both_ways_and_ends_the_data)
{
	struct tls_records *r = begin(TLS_SHA256, TLS_RECORDS_PER_KEY);
	size_t got_bytes;
	SSL_write(pair.ssl[PEER_SERVER], sent, 10);
	SSL_shutdown(pair.ssl[PEER_SERVER]);
	CHECK_OK(
		wire_open(r, peer_output(&pair, PEER_SERVER, wire, sizeof(wire)), DATA_BYTES, 4, &got_bytes));
	CHECK(got_bytes == 10 && tls_records_have_ended(r));
	peer_input(&pair, PEER_SERVER, wire, tls_records_seal_goodbye(r, wire));
	CHECK_ERR(peer_read(&pair, PEER_SERVER, received, sizeof(received), &got_bytes), OXE_CLOSED);
	end(r);
}

TEST(no_byte_of_a_damaged_or_repeated_record_is_delivered_nor_any_after_it)
{
	enum { LEN = 10, RECORD = LEN + 22 };
	for (size_t bit = 0; bit <= (size_t)8 * RECORD; bit++) {
		struct tls_records *r = begin(TLS_SHA256, TLS_RECORDS_PER_KEY);
		size_t got_bytes;
		for (int i = 0; i < 1000; i++)
			SSL_write(pair.ssl[PEER_SERVER], sent, LEN);
		const size_t wire_bytes = peer_output(&pair, PEER_SERVER, wire, sizeof(wire));
		if (bit / 8 < RECORD)
			wire[RECORD + bit / 8] ^= (uint8_t)(1u << bit % 8);
		else
			memcpy(wire + RECORD, wire, RECORD);
		CHECK_ERR(wire_open(r, wire_bytes, DATA_BYTES, DATA_BYTES, &got_bytes), OXE_PROTO);
		CHECK_EQ(got_bytes, LEN);
		end(r);
	}
}

/* ---- one thread seals while another opens ---- */

#define DUPLEX_RECORDS 2000u
#define DUPLEX_BYTES   (DUPLEX_RECORDS * (sizeof(unsigned) + TLS_SEAL_EXTRA))

/* Each thread seals for one end of the session, and opens for the other. */
struct one_way {
	struct tls_records *sealer, *opener;
	uint8_t wire[DUPLEX_BYTES];
	size_t wire_bytes;
};

static void *one_way_main(void *arg)
{
	struct one_way *w = arg;
	for (unsigned number = 0, got; number < DUPLEX_RECORDS; number++) {
		const struct rt_iovec part = {&number, sizeof(number)};
		uint8_t *at = w->wire + w->wire_bytes;
		size_t used_bytes, got_bytes;
		const size_t bytes =
			tls_records_seal(w->sealer, &(struct tls_cursor){&part}, sizeof(number), at);
		w->wire_bytes += bytes;
		CHECK_OK(tls_records_open(w->opener, at, bytes, &used_bytes, (uint8_t *)&got, sizeof(got),
					  &got_bytes));
		CHECK(used_bytes == bytes && got_bytes == sizeof(got) && got == number);
	}
	return nullptr;
}

TEST(the_two_directions_change_their_keys_on_threads_of_their_own)
{
	static const uint8_t secrets[2][TLS_KEY_MAX] = {{1}, {2}};
	static struct one_way there, back;
	pthread_t thread;
	there.sealer = back.opener = tls_records_new(TLS_SHA256, secrets[0], secrets[1], 3);
	back.sealer = there.opener = tls_records_new(TLS_SHA256, secrets[1], secrets[0], 1000);
	CHECK_EQ(pthread_create(&thread, nullptr, one_way_main, &there), 0);
	one_way_main(&back);
	CHECK_EQ(pthread_join(thread, nullptr), 0);
	tls_records_free(there.sealer);
	tls_records_free(back.sealer);
}
