// A new secret or TLS key for an NVMe host, in the text form that nvme-cli and the oxbow command use.

function crc32(bytes: Uint8Array): number {
  let crc = ~0;
  for (const byte of bytes) {
    crc ^= byte;
    for (let bit = 0; bit < 8; bit++) crc = (crc >>> 1) ^ (crc & 1 ? 0xedb88320 : 0);
  }
  return ~crc >>> 0;
}

const KEY_BYTES = 32;

/** 01 stands for SHA-256. The key is followed by its checksum. */
export function newSecret(prefix: "DHHC-1" | "NVMeTLSkey-1"): string {
  const bytes = new Uint8Array(KEY_BYTES + 4);
  const key = crypto.getRandomValues(bytes.subarray(0, KEY_BYTES));
  new DataView(bytes.buffer).setUint32(KEY_BYTES, crc32(key), true);
  return `${prefix}:01:${btoa(String.fromCharCode(...bytes))}:`;
}
