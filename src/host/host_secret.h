/* host_secret.h: reads a secret from a file, in any of the forms of base/secret_text.h. It blocks. */
#ifndef OXBOW_HOST_HOST_SECRET_H
#define OXBOW_HOST_HOST_SECRET_H

#include "base/secret_text.h"

#define SECRET_MESSAGE_SIZE 512

/* The secret, for secret_text_free. Or NULL, and `message` names the file, the cause and the form; errno is then EINVAL
 * if the file could be read and holds something else. "-" is standard input. */
char *host_secret_read(const char *path, enum secret_kind kind, char message[SECRET_MESSAGE_SIZE]);

#endif
