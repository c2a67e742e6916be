openssl_dep = dependency('openssl', version: '>=3.0')
gnutls_dep = dependency('gnutls') # what libmicrohttpd has inside; and the other side in tests of TLS

tls_lib = static_library('tls', 'link.c', 'tls.c', 'tls_hmac.c', 'tls_offer.c', 'tls_record.c', include_directories: inc, c_args: lto, dependencies: [rt_dep, openssl_dep])
tls_dep = declare_dependency(link_with: tls_lib, dependencies: [rt_dep, openssl_dep])

if fuzzing
  executable('tls_offer_fuzz', 'tls_offer_fuzz.c', dependencies: tls_dep, link_args: '-fsanitize=fuzzer')
  executable('tls_record_fuzz', 'tls_record_fuzz.c', 'tls_hmac.c', include_directories: inc, dependencies: [rt_dep, openssl_dep], link_args: '-fsanitize=fuzzer')
endif
