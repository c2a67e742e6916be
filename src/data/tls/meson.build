openssl_dep = dependency('openssl', version: '>=3.0')
gnutls_dep = dependency('gnutls') # what libmicrohttpd has inside; and the other side in tests of TLS

# Before 3.1, libcrypto's AES-GCM uses no VAES. Later ones still take longer to begin a record.
is_x86 = host_machine.cpu_family() == 'x86_64'
ipsec_mb = cc.find_library('IPSec_MB', has_headers: 'intel-ipsec-mb.h', required: is_x86 and openssl_dep.version().version_compare('<3.1'))
ipsec_mb_dep = declare_dependency()
if is_x86 and ipsec_mb.found()
  ipsec_mb_dep = declare_dependency(compile_args: '-DOXBOW_IPSEC_MB', dependencies: ipsec_mb)
endif

tls_lib = static_library('tls', 'aes_gcm.c', 'link.c', 'tls.c', 'tls_hmac.c', 'tls_offer.c', 'tls_record.c', include_directories: inc, c_args: lto, dependencies: [rt_dep, openssl_dep, ipsec_mb_dep])
tls_dep = declare_dependency(link_with: tls_lib, dependencies: [rt_dep, openssl_dep])

test('aes_gcm', executable('aes_gcm_test', 'aes_gcm_test.c', dependencies: [tls_dep, gnutls_dep, test_dep]), suite: 'unit')
test('aes_gcm_libcrypto', executable('aes_gcm_libcrypto_test', 'aes_gcm_test.c', 'aes_gcm.c', dependencies: [openssl_dep, gnutls_dep, test_dep]), suite: 'unit')

if fuzzing
  executable('tls_offer_fuzz', 'tls_offer_fuzz.c', dependencies: tls_dep, link_args: '-fsanitize=fuzzer')
  executable('tls_record_fuzz', 'tls_record_fuzz.c', 'aes_gcm.c', 'tls_hmac.c', include_directories: inc, dependencies: [rt_dep, openssl_dep, ipsec_mb_dep], link_args: '-fsanitize=fuzzer')
endif
