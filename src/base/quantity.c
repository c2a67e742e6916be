/* quantity.c: see quantity.h. */
#include "base/quantity.h"

#include "base/err.h"
#include "base/size.h"
#include "base/text.h"

#include <stdarg.h>
#include <stdio.h>

#define MINUTE_NS (60 * NS_PER_S)
#define HOUR_NS	  (60 * MINUTE_NS)
#define DAY_NS	  (24 * HOUR_NS)

enum { INPUT_SIZE = 96, WORD_SIZE = 24 };

typedef unsigned __int128 u128;

/* digits * 10^exponent: exact, where a double would be off by bytes. */
struct decimal {
	u128 digits;
	int exponent;
};

struct parser {
	const char *at;
	char cause[96];
	bool is_ambiguous;
};

OX_PRINTF(2, 3) static int invalid(struct parser *p, const char *format, ...)
{
	va_list args;
	va_start(args, format);
	vsnprintf(p->cause, sizeof(p->cause), format, args);
	va_end(args);
	return OXE_INVAL;
}

static bool is_digit(char c)
{
	return c >= '0' && c <= '9';
}

/* Whether `word` is one of the space-separated `words`, in any case. */
static bool is_among(const char *word, const char *words)
{
	size_t len = strlen(word);
	for (const char *at = words; *at; at += strspn(at, " ")) {
		size_t n = strcspn(at, " ");
		if (n == len && text_has_prefix_any_case(at, word))
			return true;
		at += n;
	}
	return false;
}

static void digit_add(struct decimal *d, char digit, bool is_fraction)
{
	if (d->digits >> 120 == 0) {
		d->digits = d->digits * 10 + (unsigned)(digit - '0');
		d->exponent -= is_fraction;
	} else {
		d->exponent += !is_fraction;
	}
}

/* A number with an optional fraction and exponent. Commas group thousands (10,000) or mark a fraction (1,5). */
static int decimal_read(struct parser *p, struct decimal *out)
{
	const char *at = p->at;
	unsigned groups = 0;
	*out = (struct decimal){0};
	if (*at == '-')
		return invalid(p, "it is negative");
	if (!is_digit(*at) && !(*at == '.' && is_digit(at[1])))
		return invalid(p, *at ? "a number is missing" : "it is empty");
	bool may_group = *at != '0' && strspn(at, "0123456789") <= 3;
	for (;; at++) {
		if (is_digit(*at))
			digit_add(out, *at, false);
		else if (*at == ',' && may_group && strspn(at + 1, "0123456789") == 3)
			groups++;
		else if (*at != '_' || !is_digit(at[1]))
			break;
	}
	if (*at == '.' || (*at == ',' && !groups && is_digit(at[1]))) {
		for (at++; is_digit(*at); at++)
			digit_add(out, *at, true);
	} else if (groups == 1 && *at && !is_among(at + strspn(at, " "), "b bytes iops ops /s")) {
		return invalid(p, "the comma could group thousands or mark a fraction");
	}
	if (*at == 'e' || *at == 'E') {
		const char *digits = at + 1 + (at[1] == '+' || at[1] == '-');
		int exponent = 0;
		for (; is_digit(*digits); digits++)
			exponent = exponent < 1000 ? exponent * 10 + (*digits - '0') : exponent;
		if (is_digit(digits[-1])) {
			out->exponent += at[1] == '-' ? -exponent : exponent;
			at = digits;
		}
	}
	p->at = at + strspn(at, " ");
	return 0;
}

/* Rounds down, and tells in *is_whole whether anything was dropped. */
static int decimal_scale(struct decimal d, uint64_t unit, uint64_t *out, bool *is_whole)
{
	*is_whole = true;
	for (; d.digits > ~(u128)0 / unit; d.digits /= 10)
		d.exponent++;
	u128 value = d.digits * unit;
	for (; d.exponent < 0 && value; d.exponent++, value /= 10)
		*is_whole &= value % 10 == 0;
	for (; d.exponent > 0 && value && value <= UINT64_MAX; d.exponent--)
		value *= 10;
	*out = (uint64_t)value;
	return value > UINT64_MAX ? OXE_RANGE : 0;
}

/* Removes the first of the space-separated `suffixes` that `unit` ends with, in any case. */
static bool suffix_cut(char *unit, const char *suffixes)
{
	for (size_t at = 0; unit[at]; at++) {
		if (!is_among(unit + at, suffixes))
			continue;
		while (at > 0 && unit[at - 1] == ' ')
			at--;
		unit[at] = '\0';
		return true;
	}
	return false;
}

/* 1 for K, 2 for M, ...; 0 for no prefix; -1 for an unknown one. */
static int prefix_power(const char *prefix, bool *is_binary)
{
	static const char *const decimal[] = {"k kilo", "m mega", "g giga", "t tera", "p peta", "e exa"};
	static const char *const binary[] = {"ki kibi", "mi mebi", "gi gibi",
					     "ti tebi", "pi pebi", "ei exbi"};
	for (size_t i = 0; i < ARRAY_COUNT(decimal); i++) {
		*is_binary = is_among(prefix, binary[i]);
		if (*is_binary || is_among(prefix, decimal[i]))
			return (int)i + 1;
	}
	return *prefix ? -1 : 0;
}

/* Everything but durations: a number, a prefix such as k or Gi, and what the kind allows after that. */
static int amount_read(struct parser *p, enum quantity_kind kind, uint64_t *out)
{
	struct decimal number;
	char unit[WORD_SIZE];
	bool is_bytes = kind == QUANTITY_SIZE || kind == QUANTITY_RATE;
	bool is_bits = false, says_bytes = false, is_binary, is_whole;
	if ((kind == QUANTITY_RATE || kind == QUANTITY_IOPS) &&
	    is_among(p->at, "none unlimited off max infinity"))
		return 0;
	if (*p->at == '+' && kind == QUANTITY_SIZE)
		return invalid(p, "a relative size is not allowed here");
	p->at += *p->at == '+';
	int err = decimal_read(p, &number);
	if (err)
		return err;
	snprintf(unit, sizeof(unit), "%s", p->at);
	if (kind == QUANTITY_RATE) {
		bool is_ps = suffix_cut(unit, "ps"), is_per_s = !is_ps && suffix_cut(unit, "/s /sec /second");
		size_t len = strlen(unit);
		bool ends_small_b = len && unit[len - 1] == 'b';
		if (is_per_s && ends_small_b && len == 2 && unit[0] >= 'A' && unit[0] <= 'Z')
			return invalid(p, "%s/s could be bits (%cbit/s) or bytes (%cB/s)", unit, unit[0],
				       unit[0]);
		is_bits = suffix_cut(unit, "bit bits") || (is_ps && ends_small_b && suffix_cut(unit, "b"));
	} else if (kind == QUANTITY_IOPS) {
		suffix_cut(unit, "/s /sec /second");
		suffix_cut(unit, "iops ops io");
	} else if (kind == QUANTITY_PERCENT) {
		suffix_cut(unit, "%");
	}
	if (is_bytes && !is_bits)
		says_bytes = suffix_cut(unit, "b byte bytes");
	int power = prefix_power(unit, &is_binary);
	if (power < 0 || (power > 0 && kind == QUANTITY_PERCENT) || (!is_bytes && strcmp(unit, "m") == 0))
		return invalid(p, "unknown unit \"%.20s\"", p->at);
	uint64_t factor = 1;
	for (int i = 0; i < power; i++)
		factor *= is_binary || (is_bytes && !is_bits) ? 1024 : 1000;
	err = decimal_scale(number, factor, out, &is_whole);
	if (!err && !is_whole && (!is_bytes || power == 0))
		return invalid(p, is_bytes ? "a fraction needs a unit" : "it is not a whole number");
	*out = is_bits ? *out / 8 + (*out % 8 != 0) : *out;
	p->is_ambiguous = is_bits || (says_bytes && power > 0 && !is_binary);
	return err;
}

static const struct time_unit {
	uint64_t ns;
	const char *names; /* the first is the one that is printed */
} time_units[] = {
	{365 * DAY_NS, "y yr yrs year years"},	 {30 * DAY_NS, "mo month months"},
	{7 * DAY_NS, "w wk wks week weeks"},	 {DAY_NS, "d day days"},
	{HOUR_NS, "h hr hrs hour hours"},	 {MINUTE_NS, "m min mins minute minutes"},
	{NS_PER_S, "s sec secs second seconds"}, {NS_PER_MS, "ms msec millisecond milliseconds"},
	{1000, "us \xc2\xb5s \xce\xbcs usec"},	 {1, "ns nsec"},
};

/* HH:MM:SS */
static int clock_read(struct parser *p, uint64_t *out)
{
	const char *at = p->at;
	size_t hours = strspn(at, "0123456789");
	const char *m = at + hours;
	if (hours == 0 || hours > 5 || strlen(m) != 6 || m[0] != ':' || m[3] != ':' ||
	    strspn(m + 1, "0123456789") != 2 || strspn(m + 4, "0123456789") != 2 || m[1] > '5' || m[4] > '5')
		return invalid(p, "with colons it must be HH:MM:SS");
	*out = strtoull(at, NULL, 10) * HOUR_NS + strtoull(m + 1, NULL, 10) * MINUTE_NS +
	       strtoull(m + 4, NULL, 10) * NS_PER_S;
	return 0;
}

static int duration_read(struct parser *p, uint64_t bare_ns, uint64_t *out)
{
	if (strchr(p->at, ':'))
		return clock_read(p, out);
	bool is_iso = text_has_prefix_any_case(p->at, "pt");
	p->at += is_iso ? 2 : *p->at == '+';
	for (bool is_first = true; is_first || *p->at; is_first = false) {
		struct decimal number;
		char unit[WORD_SIZE];
		uint64_t part_ns, unit_ns = 0;
		bool is_whole;
		int err = decimal_read(p, &number);
		if (err)
			return err;
		size_t len = strcspn(p->at, "0123456789 ,");
		snprintf(unit, sizeof(unit), "%.*s", (int)len, p->at);
		p->at += len;
		if (len == 0 && (!is_first || *p->at))
			return invalid(p, "each part needs a unit");
		if (strcmp(unit, "M") == 0 && !is_iso)
			return invalid(p, "M could be minutes (m) or months (mo)");
		for (size_t i = 0; i < ARRAY_COUNT(time_units); i++)
			unit_ns = is_among(unit, time_units[i].names) ? time_units[i].ns : unit_ns;
		if (len && !unit_ns)
			return invalid(p, "unknown unit \"%s\"", unit);
		if (decimal_scale(number, len ? unit_ns : bare_ns, &part_ns, &is_whole) ||
		    !u64_add_checked(*out, part_ns, out))
			return OXE_RANGE;
		p->at += strspn(p->at, " ,");
	}
	return 0;
}

/* A limit, in a form that reads back as the same value. */
static char *limit_format(enum quantity_kind kind, uint64_t value, char text[WORD_SIZE])
{
	const char *unit = "";
	int unit_len = 0;
	for (size_t i = 3; kind == QUANTITY_DURATION && value && i < ARRAY_COUNT(time_units); i++) {
		if (value % time_units[i].ns == 0) {
			value /= time_units[i].ns;
			unit = time_units[i].names;
			unit_len = (int)strcspn(unit, " ");
			break;
		}
	}
	snprintf(text, WORD_SIZE, "%llu%.*s", (unsigned long long)value, unit_len, unit);
	return text;
}

int quantity_parse(const char *text, struct quantity_form form, struct quantity *out)
{
	static const struct {
		const char *name, *examples, *unit;
	} kinds[] = {
		[QUANTITY_COUNT] = {"a number", "a whole number like 3", ""},
		[QUANTITY_PERCENT] = {"a percentage", "a form like 70 or 70%", "%"},
		[QUANTITY_IOPS] = {"a number of IOPS", "a form like 500 or 10k", " IOPS"},
		[QUANTITY_SIZE] = {"a size", "a form like 512M, 10GiB or 1.5T", " bytes"},
		[QUANTITY_RATE] = {"a rate", "a form like 200M, 100MiB/s or 1Gbit/s", " bytes/s"},
		[QUANTITY_DURATION] = {"a duration", "a form like 30s, 1m30s, 2h or 90d", ""},
	};
	char input[INPUT_SIZE], shown[INPUT_SIZE], least[WORD_SIZE], most[WORD_SIZE], size[SIZE_TEXT_MAX];
	struct parser p = {.at = input};
	int err;
	*out = (struct quantity){0};
	if (!text_value_trim(input, sizeof(input), text))
		err = invalid(&p, "it is too long");
	else if (form.kind == QUANTITY_DURATION)
		err = duration_read(&p, form.bare_ns ? form.bare_ns : NS_PER_S, &out->value);
	else
		err = amount_read(&p, form.kind, &out->value);
	bool is_small = !err && out->value < form.least;
	if (is_small || (!err && out->value > form.most))
		err = OXE_RANGE;

	text_escape(shown, 48, text, "");
	if (err == OXE_INVAL) {
		char cause[sizeof(p.cause)];
		text_escape(cause, sizeof(cause), p.cause, "");
		snprintf(out->message, sizeof(out->message), "\"%.48s\" is not %s: %s; use %s", shown,
			 kinds[form.kind].name, cause, kinds[form.kind].examples);
	} else if (err) {
		snprintf(out->message, sizeof(out->message), "\"%s\" is too %s: use %s to %s%s", shown,
			 is_small ? "small" : "large", limit_format(form.kind, form.least, least),
			 limit_format(form.kind, form.most, most), kinds[form.kind].unit);
	} else if (p.is_ambiguous) {
		snprintf(out->message, sizeof(out->message), "\"%s\" is read as %s%s (%llu%s)", shown,
			 size_format(out->value, size), form.kind == QUANTITY_RATE ? "/s" : "",
			 (unsigned long long)out->value, kinds[form.kind].unit);
	}
	out->value = err ? 0 : out->value;
	return err;
}
