# A stand-in for the base class of Proxmox's storage plugins: only what the plugin inherits.
package PVE::Storage::Plugin;

use strict;
use warnings;

use List::Util qw(first);

our @SHARED_STORAGE;

sub register {
    return;
}

sub cluster_lock_storage {
    my ($class, $storeid, $is_shared, $timeout, $code) = @_;
    return $code->();
}

sub find_free_diskname {
    my ($class, $storeid, $scfg, $vmid) = @_;
    my %is_taken = map { $_->{volid} =~ /-disk-([0-9]+)\z/ ? ($1 => 1) : () } @{ $class->list_images($storeid, $scfg, $vmid) };
    return "vm-$vmid-disk-" . first { !$is_taken{$_} } 0 .. keys %is_taken;
}

sub write_common_header {
    my ($stream, $size_bytes) = @_;
    return syswrite $stream, pack 'Q<', $size_bytes;
}

sub read_common_header {
    my ($stream) = @_;
    sysread $stream, my $header, 8;
    return unpack('Q<', $header) // die "the stream has no header\n";
}

1;
