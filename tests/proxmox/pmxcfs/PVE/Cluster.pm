# A stand-in for Proxmox's cluster file system: a folder that the test's nodes share. The tests make one change at a time, so locks are free.
package PVE::Cluster;

use strict;
use warnings;

use Exporter qw(import);

our @EXPORT_OK = qw(cfs_lock_file cfs_read_file cfs_register_file cfs_write_file);

my ($shared_dir, $node_dir, %formats);

sub mount_at {
    ($shared_dir, $node_dir) = @_;
    return;
}

sub cfs_register_file {
    my ($name, $parse, $print) = @_;
    $formats{$name} = { parse => $parse, print => $print };
    return;
}

sub cfs_read_file {
    my ($name) = @_;
    return $formats{$name}{parse}->($name, PVE::Tools::file_get_contents("$shared_dir/$name"));
}

sub cfs_write_file {
    my ($name, $data) = @_;
    return PVE::Tools::file_set_contents("$shared_dir/$name", $formats{$name}{print}->($name, $data));
}

# Leaves an error in $@.
sub cfs_lock_file {
    my (undef, undef, $code, @arguments) = @_;
    my $result = eval { $code->(@arguments) };
    return $result;
}

sub cfs_lock_storage {
    my (@arguments) = @_;
    return cfs_lock_file(@arguments);
}

sub check_cfs_quorum {
    return !-e "$node_dir/no-quorum";
}

sub get_vmlist {
    return { ids => {} };
}

1;
