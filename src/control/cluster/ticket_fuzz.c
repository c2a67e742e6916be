/* ticket_fuzz.c: any text as a ticket: refused, or one that says the same when it is written again. */
#include "control/cluster/ticket.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	struct ticket first, second;
	char *text = mem_alloc(size + 1);
	memcpy(text, size ? data : (const uint8_t *)"", size);
	text[size] = '\0';
	if (ticket_read(text, &first) == 0) {
		char *again = ticket_text(&first);
		int err = ticket_read(again, &second);
		assert(err == 0 && uuid_equal(&first.id, &second.id));
		assert(strcmp(first.name, second.name) == 0 &&
		       strcmp(first.endpoints, second.endpoints) == 0);
		ticket_free(&second);
		ticket_free(&first);
		ticket_text_free(again);
	}
	struct invitation one = {0}, other = {0};
	if (invitation_read(text, &one) == 0) {
		char *again = invitation_text(&one);
		int err = invitation_read(again, &other);
		assert(err == 0 && memcmp(&one, &other, sizeof(one)) == 0);
		ticket_text_free(again);
	}
	free(text);
	return 0;
}
