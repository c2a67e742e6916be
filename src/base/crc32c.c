/*
 * crc32c.c: by the CPU's crc32 instruction where there is one, else by table.
 *
 * The instruction has a latency of three cycles and a throughput of one, so a 4 KiB page is done as three streams that are
 * folded together at the end: the fold multiplies a stream's CRC by x^(8*n), by table. The tables are made before main().
 */
#include "base/crc32c.h"

#if defined(__aarch64__)
#include <sys/auxv.h>
#endif

#define STREAM_BYTES 1360u /* three streams and a 16-byte tail make a 4 KiB page; a multiple of 8 */

static uint32_t byte_table[256];
static uint32_t shift_table[4][256]; /* CRC state byte k = v advanced over STREAM_BYTES zero bytes */

static uint32_t advance_zeroes(uint32_t crc, size_t len_bytes)
{
	while (len_bytes-- > 0)
		crc = byte_table[crc & 0xff] ^ (crc >> 8);
	return crc;
}

__attribute__((constructor)) static void tables_make(void)
{
	for (uint32_t i = 0; i < 256; i++) {
		uint32_t crc = i;
		for (int bit = 0; bit < 8; bit++)
			crc = (crc >> 1) ^ (crc & 1 ? CRC32C_POLYNOMIAL : 0);
		byte_table[i] = crc;
	}
	uint32_t advanced_bit[32]; /* a CRC is linear: 32 single bits give every value */
	for (uint32_t bit = 0; bit < 32; bit++)
		advanced_bit[bit] = advance_zeroes(1u << bit, STREAM_BYTES);
	for (uint32_t i = 0; i < 4 * 256; i++) {
		for (uint32_t bit = 0; bit < 8; bit++) {
			if (i >> bit & 1)
				shift_table[i / 256][i % 256] ^= advanced_bit[i / 256 * 8 + bit];
		}
	}
}

uint32_t crc32c_portable(uint32_t crc, const void *data, size_t len_bytes)
{
	const uint8_t *p = data;
	crc = ~crc;
	for (size_t i = 0; i < len_bytes; i++)
		crc = byte_table[(crc ^ p[i]) & 0xff] ^ (crc >> 8);
	return ~crc;
}

/* The instructions of each CPU. A state is 32 bits held in 64, as x86 wants it: narrowing it would cost a move per step. */
#if defined(__x86_64__)

#define USES_INSTRUCTION   __attribute__((target("sse4.2")))
#define step_u64(crc, v)   __builtin_ia32_crc32di(crc, v)
#define step_u8(crc, byte) __builtin_ia32_crc32qi(crc, byte)

bool crc32c_has_instruction(void)
{
	return __builtin_cpu_supports("sse4.2");
}

#elif defined(__aarch64__) && __BYTE_ORDER__ == __ORDER_LITTLE_ENDIAN__

/* In assembly, because gcc 12 and clang 14 disagree on how one function may use an optional extension. */
#define USES_INSTRUCTION

static uint64_t step_u64(uint64_t crc, uint64_t v)
{
	__asm__ volatile(".arch_extension crc\n\tcrc32cx %w0, %w0, %x1" : "+r"(crc) : "r"(v));
	return crc;
}

static uint32_t step_u8(uint32_t crc, uint8_t byte)
{
	__asm__ volatile(".arch_extension crc\n\tcrc32cb %w0, %w0, %w1" : "+r"(crc) : "r"(byte));
	return crc;
}

static bool cpu_has_crc32; /* optional in Armv8.0 */

__attribute__((constructor)) static void cpu_ask(void)
{
	cpu_has_crc32 = getauxval(AT_HWCAP) & HWCAP_CRC32;
}

bool crc32c_has_instruction(void)
{
	return cpu_has_crc32;
}

#endif

#ifdef USES_INSTRUCTION

static uint64_t load_u64(const uint8_t *p)
{
	uint64_t v;
	memcpy(&v, p, sizeof(v));
	return v;
}

static uint32_t shift_stream(uint32_t crc)
{
	return shift_table[0][crc & 0xff] ^ shift_table[1][(crc >> 8) & 0xff] ^
	       shift_table[2][(crc >> 16) & 0xff] ^ shift_table[3][crc >> 24];
}

USES_INSTRUCTION static uint32_t crc32c_three_streams(uint32_t crc, const uint8_t *p)
{
	uint64_t a = crc, b = 0, c = 0;
	for (size_t i = 0; i < STREAM_BYTES; i += 8) {
		a = step_u64(a, load_u64(p + i));
		b = step_u64(b, load_u64(p + STREAM_BYTES + i));
		c = step_u64(c, load_u64(p + 2 * STREAM_BYTES + i));
	}
	return shift_stream(shift_stream((uint32_t)a) ^ (uint32_t)b) ^ (uint32_t)c;
}

USES_INSTRUCTION static uint32_t crc32c_by_instruction(uint32_t crc, const uint8_t *p, size_t len_bytes)
{
	crc = ~crc;
	for (; len_bytes >= 3 * STREAM_BYTES; len_bytes -= 3 * STREAM_BYTES) {
		crc = crc32c_three_streams(crc, p);
		p += 3 * STREAM_BYTES;
	}
	for (; len_bytes >= 8; len_bytes -= 8, p += 8)
		crc = (uint32_t)step_u64(crc, load_u64(p));
	for (; len_bytes > 0; len_bytes--)
		crc = step_u8(crc, *p++);
	return ~crc;
}

/* piece_bytes: a multiple of 8. */
USES_INSTRUCTION static void crc32c_four(const uint8_t *p, size_t piece_bytes, uint32_t crcs[4])
{
	uint64_t a = UINT32_MAX, b = UINT32_MAX, c = UINT32_MAX, d = UINT32_MAX;
	for (size_t i = 0; i < piece_bytes; i += 8) {
		a = step_u64(a, load_u64(p + i));
		b = step_u64(b, load_u64(p + piece_bytes + i));
		c = step_u64(c, load_u64(p + 2 * piece_bytes + i));
		d = step_u64(d, load_u64(p + 3 * piece_bytes + i));
	}
	crcs[0] = ~(uint32_t)a;
	crcs[1] = ~(uint32_t)b;
	crcs[2] = ~(uint32_t)c;
	crcs[3] = ~(uint32_t)d;
}

static size_t crc32c_fours(const uint8_t *p, size_t piece_bytes, size_t count, uint32_t *crcs)
{
	size_t done = 0;
	if (!crc32c_has_instruction() || piece_bytes % 8)
		return 0;
	for (; done + 4 <= count; done += 4)
		crc32c_four(p + done * piece_bytes, piece_bytes, crcs + done);
	return done;
}

uint32_t crc32c(uint32_t crc, const void *data, size_t len_bytes)
{
	if (!crc32c_has_instruction())
		return crc32c_portable(crc, data, len_bytes);
	return crc32c_by_instruction(crc, data, len_bytes);
}

#else

bool crc32c_has_instruction(void)
{
	return false;
}

static size_t crc32c_fours(const uint8_t *p, size_t piece_bytes, size_t count, uint32_t *crcs)
{
	(void)p, (void)piece_bytes, (void)count, (void)crcs;
	return 0;
}

uint32_t crc32c(uint32_t crc, const void *data, size_t len_bytes)
{
	return crc32c_portable(crc, data, len_bytes);
}

#endif

void crc32c_each(const void *data, size_t piece_bytes, size_t count, uint32_t *crcs)
{
	const uint8_t *p = data;
	for (size_t i = crc32c_fours(p, piece_bytes, count, crcs); i < count; i++)
		crcs[i] = crc32c(0, p + i * piece_bytes, piece_bytes);
}

uint32_t crc32c_around(const void *data, size_t len_bytes, size_t field_offset)
{
	static const uint8_t no_crc[4];
	const uint8_t *p = data;
	size_t after = field_offset + sizeof(no_crc);
	uint32_t crc = crc32c(crc32c(0, p, field_offset), no_crc, sizeof(no_crc));
	return crc32c(crc, p + after, len_bytes - after);
}
