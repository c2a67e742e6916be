/* s3_test.c: signatures against AWS's published examples, the host for each kind of bucket, and XML. No request is sent. */
#include "base/test.h"
#include "host/objects/s3.h"

#define EMPTY_SHA256 "e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855"

static void check_signature(const char *path, const char *query, const char *range, const char *wanted)
{
	const struct s3_header headers[] = {{"host", "examplebucket.s3.amazonaws.com"},
					    {"range", range},
					    {"x-amz-content-sha256", EMPTY_SHA256},
					    {"x-amz-date", "20130524T000000Z"}};
	struct text header = {0};
	s3_sign(&(struct s3_signing){"GET", path, query, headers, ARRAY_COUNT(headers), EMPTY_SHA256,
				     "20130524T000000Z", "us-east-1", "EXAMPLE",
				     "wJalrXUtnFEMI/K7MDENG/bPxRfiCYEXAMPLEKEY"},
		&header);
	CHECK_STR(strstr(header.data, "Signature=") + strlen("Signature="), wanted);
	text_free(&header);
}

TEST(signatures_match_the_examples_of_the_s3_reference)
{
	check_signature("/test.txt", "", "bytes=0-9",
			"f0e8bdb87c964420e857bd35b5d6ed310bd44f0170aba48dd91039c6036bdb41");
	check_signature("/", "max-keys=2&prefix=J", NULL,
			"34b48302e7b5fa45bde8084f4b7868a86f0a534bc59db6670ed5711ef69dc6f7");
}

static void check_host(struct objects_location location, const char *wanted)
{
	struct objects_url url;
	struct s3_settings *settings;
	char host[S3_HOST_SIZE];
	location.credentials = "AWS_ACCESS_KEY_ID=a\nAWS_SECRET_ACCESS_KEY=b";
	CHECK_OK(objects_url_parse(location.url, &url, NULL));
	CHECK_ERR(s3_settings_new(&location, &url, &settings, NULL), wanted ? 0 : OXE_INVAL);
	if (!wanted)
		return;
	s3_settings_host(settings, settings->given.region ? settings->given.region : "us-east-1", host);
	CHECK_STR(host, wanted);
	s3_settings_put(settings);
}

TEST(the_host_follows_the_bucket_region_and_endpoint)
{
	clearenv();
	check_host((struct objects_location){.url = "s3://b@eu-west-1/p"}, "b.s3.eu-west-1.amazonaws.com");
	check_host((struct objects_location){.url = "s3://b.c/p"}, "s3.us-east-1.amazonaws.com");
	check_host((struct objects_location){.url = "s3://b", .region = "cn-north-1"},
		   "b.s3.cn-north-1.amazonaws.com.cn");
	check_host((struct objects_location){.url = "s3://b", .endpoint = " minio.example:9000/\n"},
		   "minio.example:9000");
	check_host((struct objects_location){.url = "s3://b",
					     .endpoint = "HTTPS://s3.example:443",
					     .addressing = "virtual"},
		   "b.s3.example");
	check_host((struct objects_location){.url = "s3://b", .endpoint = "http://[::1]:9000"}, "[::1]:9000");
	check_host((struct objects_location){.url = "s3://b",
					     .endpoint = "http://127.0.0.1",
					     .addressing = "virtual"},
		   NULL);
	check_host((struct objects_location){.url = "s3://b", .endpoint = "ftp://s3.example"}, NULL);
	check_host((struct objects_location){.url = "s3://b", .endpoint = "https://key:secret@s3.example"},
		   NULL);
	check_host((struct objects_location){.url = "s3://b", .region = "eu/west"}, NULL);
	check_host((struct objects_location){.url = "s3://b", .ca_pem = "/etc/ca.pem"}, NULL);
}

static int listing_parse(const char *xml, struct objects_listing *page)
{
	objects_listing_free(page);
	return s3_listing_parse(xml, strlen(xml), "r/", "p/", page);
}

TEST(a_listing_is_taken_only_if_it_is_whole)
{
	struct objects_listing page = {0};
	CHECK_OK(listing_parse("<ListBucketResult "
			       "xmlns='x'><IsTruncated>true</IsTruncated><NextContinuationToken>a&amp;b</"
			       "NextContinuationToken>"
			       "<Contents><Key>r/p/</Key><Size>0</Size></Contents><Contents><Key>other</"
			       "Key><Size>1</Size></Contents>"
			       "<Contents><Key>r/p/a+b%2B</Key><LastModified>1970-01-02T00:00:01.000Z</"
			       "LastModified><Size>5</Size></Contents>"
			       "<EncodingType>url</EncodingType></ListBucketResult>",
			       &page));
	CHECK(page.count == 1 && !page.is_complete && page.entries[0].size_bytes == 5);
	CHECK_STR(page.entries[0].key, "p/a b+");
	CHECK_STR(page.cursor, "a&b");
	CHECK_EQ(page.entries[0].modified_wall_ns, 86401 * NS_PER_S);

	const char *bad[] = {
		"",
		"<html><body>It works</body></html>",
		"<ListBucketResult><IsTruncated>false</IsTruncated>",
		"<ListBucketResult><IsTruncated>true</IsTruncated></ListBucketResult>",
		"<ListBucketResult><IsTruncated>false</IsTruncated><Contents><Key>r/p/a</Key></Contents></"
		"ListBucketResult>",
		"<!DOCTYPE a [<!ENTITY b "
		"'false'>]><ListBucketResult><IsTruncated>&b;</IsTruncated></ListBucketResult>",
	};
	for (size_t i = 0; i < ARRAY_COUNT(bad); i++)
		CHECK_ERR(listing_parse(bad[i], &page), OXE_PROTO);
	objects_listing_free(&page);
}

TEST(a_container_url_must_use_tls_or_stay_on_the_machine)
{
	CHECK(s3_container_url_is_safe("http://127.0.0.2:8080/keys") &&
	      s3_container_url_is_safe("http://[::1]/"));
	CHECK(s3_container_url_is_safe("https://keys.invalid/"));
	CHECK(!s3_container_url_is_safe("http://keys.invalid/") &&
	      !s3_container_url_is_safe("http://127.0.0.1.invalid/"));
	CHECK(!s3_container_url_is_safe("http://127.0.0.1@keys.invalid/") &&
	      !s3_container_url_is_safe("file://localhost/keys"));
}

/* -1 if it is refused. */
static int64_t expiry_of(const char *members)
{
	struct s3_temporary found;
	char *text = mem_printf("{\"AccessKeyId\": \"a\", \"SecretAccessKey\": \"s\", %s}", members);
	bool is_good = s3_temporary_json_parse(text, strlen(text), true, &found);
	objects_credentials_free(&found.keys);
	free(text);
	return is_good ? found.expires_s : -1;
}

TEST(a_process_gives_version_1_and_any_form_of_time_or_none)
{
	CHECK_EQ(expiry_of("\"Version\": 1, \"Expiration\": \"1970-01-02T00:00:00Z\""), 86400);
	CHECK_EQ(expiry_of("\"Version\": 1, \"Expiration\": \"1970-01-02T02:00:00.123+02:00\""), 86400);
	CHECK_EQ(expiry_of("\"Version\": 1"), INT64_MAX);
	CHECK_EQ(expiry_of("\"Version\": 2"), -1);
	CHECK_EQ(expiry_of("\"Version\": 1, \"Expiration\": \"tomorrow\""), -1);
	CHECK_EQ(expiry_of("\"Version\": 1, \"SessionToken\": \"a\\r\\nb: c\""), -1);
}
