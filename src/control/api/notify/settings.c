/* settings.c: a channel's settings, from a request to its record. See messages.h. */
#include "control/api/notify/messages.h"

#include "base/address.h"

#define SECRET_MAX_BYTES   4096u
#define ADDRESS_CHARACTERS "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789.-_+='"

static const struct {
	const char *asked, *stored;
	bool affects_delivery;
} texts[] = {{"url", "credentials", true}, {"password", "passphrase", true},
	     {"kind", "kind", true},	   {"ca", "ca", true},
	     {"user", "user", true},	   {"from", "from", true},
	     {"", "from_name", true},	   {"to", "to", true},
	     {"owner", "owner"},	   {"console_url", "console_url"}};

static bool is_mail_url(const char *url)
{
	return text_has_prefix_any_case(url, "smtp://") || text_has_prefix_any_case(url, "smtps://");
}

static bool is_web_url(const char *url)
{
	return text_has_prefix_any_case(url, "http://") || text_has_prefix_any_case(url, "https://");
}

/* NULL: the URL does not tell. */
static const char *kind_of_url(const char *url)
{
	static const struct {
		const char *prefix, *kind;
	} services[] = {{"https://hooks.slack.com/", "slack"},
			{"https://ntfy.sh/", "ntfy"},
			{"https://discord.com/api/webhooks/", "discord"},
			{"https://api.telegram.org/", "telegram"}};
	for (size_t i = 0; i < ARRAY_COUNT(services); i++)
		if (text_has_prefix_any_case(url, services[i].prefix))
			return strstr(url, "/slack") && strcmp(services[i].kind, "discord") == 0
				       ? "slack"
				       : services[i].kind;
	return is_mail_url(url) ? "smtp" : NULL;
}

/* Of `Ops <ops@example.com>, root`: the addresses go to `field`, and the last name to `name_field`, unless that is NULL. */
static void addresses_set(struct js *record, const char *field, const char *name_field)
{
	struct text bare = {0}, item = {0}, tidy = {0};
	char name[ADDRESS_TEXT_SIZE] = "";
	bool is_quoted = false;
	for (const char *p = document_text(record, field);; p++) {
		is_quoted ^= *p == '"';
		if (*p && (is_quoted || (*p != ',' && *p != '<'))) {
			text_add_bytes(&item, p, 1);
			continue;
		}
		const char *end = *p == '<' ? strchr(p, '>') : NULL;
		if (end) {
			text_value_trim(name, sizeof(name), text_get(&item));
			text_add_bytes(&bare, p + 1, (size_t)(end - p - 1));
			p = end;
		} else {
			text_printf(&bare, "%s%.1s", text_get(&item), p);
		}
		text_free(&item);
		if (!*p)
			break;
	}
	text_list_tidy(&tidy, text_get(&bare));
	js_set_text(record, field, text_get(&tidy));
	if (name_field)
		js_set_text(record, name_field, name);
	text_free(&bare);
	text_free(&tidy);
}

struct js *channel_settings_merge(const struct js *old, const struct js *request)
{
	struct js *r = js_object();
	for (size_t i = 0; i < ARRAY_COUNT(texts); i++) {
		const char *asked = *texts[i].asked ? js_text(js_get(request, texts[i].asked)) : NULL;
		js_set_text(r, texts[i].stored, asked ? asked : document_text(old, texts[i].stored));
	}
	const char *kind = kind_of_url(document_text(r, "credentials"));
	const bool is_new_url = !document_is(old, "credentials", document_text(r, "credentials"));
	if (!*document_text(r, "kind") ||
	    (!js_get(request, "kind") && is_new_url && (kind || document_is(r, "kind", "smtp"))))
		js_set_text(r, "kind", kind ? kind : "webhook");
	if (js_get(request, "from"))
		addresses_set(r, "from", "from_name");
	addresses_set(r, "to", NULL);

	uint64_t delay_s = u64_or(document_u64(old, "delay_s"), CHANNEL_DELAY_S);
	if (js_get(request, "delay_s") && !js_whole_number(js_get(request, "delay_s"), &delay_s))
		delay_s = 0;
	js_set_u64(r, "delay_s", delay_s);
	js_set_bool(r, "urgent_only",
		    js_true(js_get(js_get(request, "urgent_only") ? request : old, "urgent_only")));
	return r;
}

bool channel_settings_equal(const struct js *a, const struct js *b, bool only_delivery)
{
	bool is_same =
		only_delivery || (document_u64(a, "delay_s") == document_u64(b, "delay_s") &&
				  js_true(js_get(a, "urgent_only")) == js_true(js_get(b, "urgent_only")));
	for (size_t i = 0; i < ARRAY_COUNT(texts); i++)
		if (texts[i].affects_delivery || !only_delivery)
			is_same &= document_is(a, texts[i].stored, document_text(b, texts[i].stored));
	return is_same;
}

/* NAME@HOST or a local NAME, or several between commas. */
static bool are_addresses(const char *text)
{
	for (;; text++) {
		const size_t name = strspn(text, ADDRESS_CHARACTERS);
		const size_t host = text[name] == '@' ? strspn(text + name + 1, ADDRESS_CHARACTERS) : 0;
		if (!name)
			return false;
		text += name + (host ? 1 + host : 0);
		if (*text != ',')
			return !*text;
	}
}

static bool names_a_host(const char *url)
{
	return text_is_printable(url) && !strchr(url, ' ') && !strchr("/:?#", strstr(url, "//")[2]);
}

const char *channel_settings_fault(const struct js *r)
{
	const char *url = document_text(r, "credentials"), *password = document_text(r, "passphrase"),
		   *from = document_text(r, "from"), *to = document_text(r, "to"),
		   *user = document_text(r, "user"), *console = document_text(r, "console_url");
	const bool is_mail = document_is(r, "kind", "smtp"), is_telegram = document_is(r, "kind", "telegram");
	if (!channel_kind_find(r))
		return "the kind must be webhook, slack, discord, teams, telegram, gotify, ntfy, smtp or "
		       "ping";
	if (is_mail ? !is_mail_url(url) : !is_web_url(url))
		return "the URL must begin with https:// or http://, or for mail with smtp:// or smtps://";
	if (!names_a_host(url))
		return "the URL must name a host, and have no spaces or control characters";
	if (strlen(url) > SECRET_MAX_BYTES || strlen(password) > SECRET_MAX_BYTES)
		return "the URL and the password can have at most 4,096 bytes each";
	if (!text_is_printable(password) || !text_is_printable(user))
		return "the user and the password must be one line each, without control characters";
	if (is_mail && (strchr(url, '@') || !*user != !*password))
		return "a mail server's login needs both --user and --password-file, and cannot be in the "
		       "URL";
	if (is_mail && (!are_addresses(to) || !are_addresses(from) || strchr(from, ',') ||
			!text_is_printable(document_text(r, "from_name"))))
		return "mail needs --from and --to, as addresses like ops@example.com or 'Ops "
		       "<ops@example.com>'";
	if (is_telegram && (!*to || strchr(to, ',') || !text_is_printable(to)))
		return "Telegram needs one chat's id as --to, like --to=-1001234567890";
	if (!is_mail && (*from || (*to && !is_telegram)))
		return "--from is only for mail, and --to for mail and Telegram";
	if (*document_text(r, "ca") && !strstr(document_text(r, "ca"), "-----BEGIN CERTIFICATE-----"))
		return "the server's CA is not a certificate in PEM form";
	if (!document_u64(r, "delay_s") || document_u64(r, "delay_s") > CHANNEL_DELAY_MAX_S)
		return "the delay must be between a second and a day";
	if (*console && (!is_web_url(console) || !names_a_host(console) || strpbrk(console, "@?#<>\\")))
		return "write the console's URL like https://example.org/oxbow/, without a login, ? or #";
	return NULL;
}
