"""Data that carries its own CRC32C, as ext4's superblock does. All such data of one length has the same CRC32C."""


def table_entry(value):
    for _ in range(8):
        value = value >> 1 ^ 0x82F63B78 * (value & 1)
    return value


TABLE = [table_entry(byte) for byte in range(256)]


def crc32c(data):
    crc = 0xFFFFFFFF
    for byte in data:
        crc = crc >> 8 ^ TABLE[crc & 0xFF ^ byte]
    return crc ^ 0xFFFFFFFF


def with_own_crc(data):
    return data + crc32c(data).to_bytes(4, "little")
