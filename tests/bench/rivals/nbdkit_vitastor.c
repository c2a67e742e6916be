/*
 * nbdkit_vitastor.c: a Vitastor image on an NBD socket, so that PostgreSQL reaches it as it reaches the other systems.
 *
 * Vitastor's own NBD server speaks only to the kernel's driver. This one takes one request at a time, as the loop device above it sends them.
 * vitastor.py compiles this against Vitastor's source. Without that it is empty.
 */
#if __has_include(<vitastor_c.h>)
#define NBDKIT_API_VERSION 2
#define THREAD_MODEL	   NBDKIT_THREAD_MODEL_SERIALIZE_ALL_REQUESTS
#include <nbdkit-plugin.h>
#include <string.h>
#include <vitastor_c.h>

static const char *config_path, *image_name;
static vitastor_c *client;
static bool is_done;
static long result;

static void done(void *opaque, long value)
{
	result = value;
	is_done = true;
}

static void read_done(void *opaque, long value, uint64_t version)
{
	done(opaque, value);
}

static int request_wait(void)
{
	for (vitastor_c_uring_handle_events(client); !is_done; vitastor_c_uring_handle_events(client))
		vitastor_c_uring_wait_events(client);
	is_done = false;
	if (result >= 0)
		return 0;
	nbdkit_error("Vitastor: %s", strerror((int)-result));
	return -1;
}

static int image_config(const char *key, const char *value)
{
	*(strcmp(key, "image") ? &config_path : &image_name) = value;
	return 0;
}

/* There is one connection, and its thread makes the client's io_uring. */
static void *image_open(int readonly)
{
	const char *options[] = {"config_path", config_path};

	if (client || !(client = vitastor_c_create_uring_json(options, 2)))
		return NULL;
	vitastor_c_watch_inode(client, (char *)image_name, done, NULL);
	return request_wait() ? NULL : (void *)result;
}

static int64_t image_size(void *image)
{
	return (int64_t)vitastor_c_inode_get_size(image);
}

/* A snapshot changes it, and that news may have come while nobody listened. */
static uint64_t image_inode(void *image)
{
	vitastor_c_uring_handle_events(client);
	return vitastor_c_inode_get_num(image);
}

static int image_read(void *image, void *buffer, uint32_t len, uint64_t offset, uint32_t flags)
{
	struct iovec part = {buffer, len};

	vitastor_c_read(client, image_inode(image), offset, len, &part, 1, read_done, NULL);
	return request_wait();
}

static int image_write(void *image, const void *buffer, uint32_t len, uint64_t offset, uint32_t flags)
{
	struct iovec part = {(void *)buffer, len};

	vitastor_c_write(client, image_inode(image), offset, len, 0, &part, 1, done, NULL);
	return request_wait();
}

static int image_flush(void *image, uint32_t flags)
{
	vitastor_c_sync(client, done, NULL);
	return request_wait();
}

static struct nbdkit_plugin plugin = {.name = "vitastor",
				      .config = image_config,
				      .open = image_open,
				      .get_size = image_size,
				      .pread = image_read,
				      .pwrite = image_write,
				      .flush = image_flush};

NBDKIT_REGISTER_PLUGIN(plugin)
#endif
