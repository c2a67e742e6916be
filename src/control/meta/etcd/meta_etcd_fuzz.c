/* meta_etcd_fuzz.c: any bytes as any answer of etcd: refused, or something that meta.h allows. The first byte says to what. */
#include "control/meta/etcd/meta_etcd_codec.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void list_check(struct meta_list *list)
{
	for (size_t i = 0; i < list->count; i++) {
		const struct meta_entry *e = &list->entries[i];
		size_t length = strlen(e->key);
		assert(length >= 1 && length <= META_KEY_MAX_BYTES && e->mod_revision > 0);
		assert(e->value_len_bytes <= META_VALUE_MAX_BYTES && !e->value == e->deleted);
	}
	meta_list_free(list);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	const char *text = (const char *)data + 1;
	char words[ETCD_WORDS_SIZE];
	struct etcd_news news;
	struct meta_list list = {0};
	uint64_t revision;
	uint32_t ttl_s, crc;
	enum meta_fault_kind fault;
	bool is_leader;
	switch (size ? data[0] : 0) {
	case 'r':
		if (etcd_range_read("o/", text, size - 1, &list) == 0)
			list_check(&list);
		(void)!etcd_newest_read("o/", text, size - 1, &crc);
		break;
	case 'w':
		if (etcd_news_read("o/", text, size - 1, &news) == 0)
			list_check(&news.changes);
		break;
	case 't':
		assert(etcd_txn_read(text, size - 1, &revision) || revision > 0);
		break;
	case 'l':
		(void)!etcd_lease_read(text, size - 1, &ttl_s);
		(void)!etcd_status_read(text, size - 1, &is_leader, &fault);
		break;
	case 'e':
		etcd_refusal_read(400 + (long)(size % 5), text, size - 1, words, &fault);
		assert(strlen(words) < sizeof(words));
		break;
	default:
		break;
	}
	return 0;
}
