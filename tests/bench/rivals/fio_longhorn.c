/*
 * fio_longhorn.c: an engine for fio that talks to the socket of a Longhorn V1 controller, as tgt does. --filename is the socket.
 *
 * The protocol has no flush, so a flush is answered here at once. longhorn.py compiles this against fio's source, which no package
 * installs. Without that source it is empty, and fio refuses it.
 */
#if __has_include("fio.h")
#define _GNU_SOURCE
#define CONFIG_HAVE_GETTID
#define CONFIG_SYNC_FILE_RANGE
#define CONFIG_PWRITEV2
#include "fio.h"

#include <sys/socket.h>
#include <sys/un.h>

enum { MAGIC = 0x1b01, TYPE_READ = 0, TYPE_WRITE = 1, TYPE_RESPONSE = 2, DEPTH_MAX = 256 };

/* Little-endian. */
struct __attribute__((packed)) header {
	uint16_t magic;
	uint32_t tag, type;
	uint64_t offset;
	uint32_t size, payload_bytes;
};

struct client {
	FILE *stream; /* buffers what is read; requests bypass it */
	struct io_u *sent[DEPTH_MAX], *done[DEPTH_MAX];
	char buffer[1 << 16];
};

/* fio closes and opens its file after each pass, while requests are in flight. So the connection lasts until the job ends. */
static int client_open(struct thread_data *td, struct fio_file *file)
{
	if (td->io_ops_data)
		return 0;
	struct client *c = td->io_ops_data = calloc(1, sizeof(*c));
	if (!c || td->o.iodepth > DEPTH_MAX || !(c->stream = fdopen(socket(AF_UNIX, SOCK_STREAM, 0), "r")))
		return 1;
	setvbuf(c->stream, c->buffer, _IOFBF, sizeof(c->buffer));
	struct sockaddr_un address = {.sun_family = AF_UNIX};
	snprintf(address.sun_path, sizeof(address.sun_path), "%s", file->file_name);
	return connect(fileno(c->stream), (struct sockaddr *)&address, sizeof(address)) != 0;
}

/* The protocol does not tell it. Without an answer fio would take --size for it, and skip a job with an --offset. */
static int client_size(struct thread_data *td, struct fio_file *file)
{
	file->real_file_size = td->o.start_offset + td->o.size;
	return 0;
}

static void client_end(struct thread_data *td)
{
	struct client *c = td->io_ops_data;
	if (c && c->stream)
		fclose(c->stream);
	free(c);
}

static enum fio_q_status client_queue(struct thread_data *td, struct io_u *io)
{
	struct client *c = td->io_ops_data;
	if (!ddir_rw(io->ddir))
		return FIO_Q_COMPLETED;
	bool writes = io->ddir == DDIR_WRITE;
	struct header header = {MAGIC,	    io->index,	     writes ? TYPE_WRITE : TYPE_READ,
				io->offset, io->xfer_buflen, writes ? io->xfer_buflen : 0};
	struct iovec parts[] = {{&header, sizeof(header)}, {io->xfer_buf, header.payload_bytes}};
	c->sent[io->index] = io;
	if (sendmsg(fileno(c->stream), &(struct msghdr){.msg_iov = parts, .msg_iovlen = 2}, MSG_NOSIGNAL) ==
	    (ssize_t)(sizeof(header) + header.payload_bytes))
		return FIO_Q_QUEUED;
	io->error = EIO;
	return FIO_Q_COMPLETED;
}

static int client_wait(struct thread_data *td, unsigned least, unsigned most, const struct timespec *limit)
{
	struct client *c = td->io_ops_data;
	for (unsigned count = 0; count < least; count++) {
		struct header header;
		if (fread(&header, sizeof(header), 1, c->stream) != 1 || header.type != TYPE_RESPONSE ||
		    header.tag >= DEPTH_MAX)
			return -EIO;
		struct io_u *io = c->done[count] = c->sent[header.tag];
		if (!io || header.payload_bytes > io->xfer_buflen ||
		    fread(io->xfer_buf, 1, header.payload_bytes, c->stream) != header.payload_bytes)
			return -EIO;
	}
	return (int)least;
}

static struct io_u *client_event(struct thread_data *td, int index)
{
	return ((struct client *)td->io_ops_data)->done[index];
}

struct ioengine_ops ioengine = {
	.name = "longhorn",
	.version = FIO_IOOPS_VERSION,
	.flags = FIO_DISKLESSIO | FIO_NOEXTEND,
	.open_file = client_open,
	.get_file_size = client_size,
	.cleanup = client_end,
	.queue = client_queue,
	.getevents = client_wait,
	.event = client_event,
};
#endif
