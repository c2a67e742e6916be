/* longhorn_codec.c: the hashes and compression formats of Longhorn's blocks and of qcow2's clusters. */
#include "backup/longhorn/longhorn_impl.h"

#include "base/hex.h"
#include "rt/bulk.h"

#include <lz4frame.h>
#include <openssl/evp.h>
#include <zstd.h>
#define ZLIB_CONST
#include <zlib.h>

#define SHA512_BYTES	64
#define GZIP_WINDOW	(16 + MAX_WBITS)
#define DEFLATE_WINDOW	(-MAX_WBITS)
#define ZSTD_WINDOW_LOG 23

void longhorn_hash(const void *data, size_t len_bytes, uint8_t hash[LONGHORN_HASH_BYTES])
{
	uint8_t whole[SHA512_BYTES];
	if (!EVP_Digest(data, len_bytes, whole, NULL, EVP_sha512(), NULL))
		mem_exhausted("a digest");
	memcpy(hash, whole, LONGHORN_HASH_BYTES);
}

/* Each of these three is true if it filled `out`. None writes beyond it. */
static bool zlib_decode(int window, const void *in, size_t in_bytes, void *out, size_t out_bytes)
{
	z_stream stream = {
		.next_in = in, .avail_in = (uInt)in_bytes, .next_out = out, .avail_out = (uInt)out_bytes};
	if (inflateInit2(&stream, window) != Z_OK)
		mem_exhausted("decompression");
	int result = inflate(&stream, Z_FINISH);
	inflateEnd(&stream);
	return stream.avail_out == 0 &&
	       (result == Z_STREAM_END || (result == Z_BUF_ERROR && window == DEFLATE_WINDOW));
}

static bool lz4_decode(const void *in, size_t in_bytes, void *out, size_t out_bytes)
{
	LZ4F_dctx *context;
	if (LZ4F_isError(LZ4F_createDecompressionContext(&context, LZ4F_VERSION)))
		mem_exhausted("decompression");
	size_t made_bytes = out_bytes;
	size_t wanted = LZ4F_decompress(context, out, &made_bytes, in, &in_bytes, NULL);
	LZ4F_freeDecompressionContext(context);
	return wanted == 0 && made_bytes == out_bytes;
}

static bool zstd_decode(const void *in, size_t in_bytes, void *out, size_t out_bytes)
{
	ZSTD_DCtx *context = ZSTD_createDCtx();
	if (!context)
		mem_exhausted("decompression");
	ZSTD_DCtx_setParameter(context, ZSTD_d_windowLogMax, ZSTD_WINDOW_LOG);
	ZSTD_outBuffer output = {out, out_bytes, 0};
	size_t wanted = ZSTD_decompressStream(context, &output, &(ZSTD_inBuffer){in, in_bytes, 0});
	ZSTD_freeDCtx(context);
	return !ZSTD_isError(wanted) && output.pos == out_bytes;
}

static bool has_hash(const void *data, size_t len_bytes, const uint8_t hash[LONGHORN_HASH_BYTES])
{
	uint8_t found[LONGHORN_HASH_BYTES];
	longhorn_hash(data, len_bytes, found);
	return memcmp(found, hash, sizeof(found)) == 0;
}

/* The method that the .cfg names may be wrong for a block, and plain data may begin like a compressed file. */
bool longhorn_block_decode(const void *file, size_t file_bytes, const uint8_t hash[LONGHORN_HASH_BYTES],
			   void *out, size_t out_bytes)
{
	if (file_bytes == out_bytes && has_hash(file, file_bytes, hash)) {
		memcpy(out, file, out_bytes);
		return true;
	}
	bool is_gzip = file_bytes > 2 && memcmp(file, "\x1f\x8b", 2) == 0;
	bool is_filled = is_gzip ? zlib_decode(GZIP_WINDOW, file, file_bytes, out, out_bytes)
				 : lz4_decode(file, file_bytes, out, out_bytes);
	return is_filled && has_hash(out, out_bytes, hash);
}

bool qcow2_cluster_decode(bool is_zstd, const void *in, size_t in_bytes, void *out, size_t out_bytes)
{
	return is_zstd ? zstd_decode(in, in_bytes, out, out_bytes)
		       : zlib_decode(DEFLATE_WINDOW, in, in_bytes, out, out_bytes);
}

struct checksum_step {
	EVP_MD_CTX *context;
	void *data;
	size_t len_bytes;
};

static void checksum_step(void *arg)
{
	struct checksum_step *step = arg;
	if (!EVP_DigestUpdate(step->context, step->data, step->len_bytes))
		mem_exhausted("a digest");
}

int longhorn_file_checksum(const struct target_backing_image *file, char hex[129], struct objects_why *why)
{
	struct checksum_step step = {.context = EVP_MD_CTX_new(), .data = mem_alloc(LONGHORN_BLOCK_BYTES)};
	if (!step.context || !EVP_DigestInit_ex(step.context, EVP_sha512(), NULL))
		mem_exhausted("a digest");
	int err = 0;
	for (uint64_t done = 0; !err && done < file->size_bytes; done += step.len_bytes) {
		step.len_bytes = u64_min(LONGHORN_BLOCK_BYTES, file->size_bytes - done);
		err = file->read(file->ctx, step.data, done, step.len_bytes, why);
		if (!err)
			rt_offload_bulk(checksum_step, &step);
	}
	uint8_t digest[SHA512_BYTES];
	if (!EVP_DigestFinal_ex(step.context, digest, NULL))
		mem_exhausted("a digest");
	hex_encode(digest, sizeof(digest), hex);
	EVP_MD_CTX_free(step.context);
	free(step.data);
	return err;
}
