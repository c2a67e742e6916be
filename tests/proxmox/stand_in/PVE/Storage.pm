# A stand-in for the functions through which Proxmox calls a storage plugin. Each passes its arguments on, in the plugin's order.
package PVE::Storage;

use strict;
use warnings;

use Symbol qw(qualify_to_ref);

my $PLUGIN = 'PVE::Storage::Custom::OxbowPlugin';

PVE::Cluster::cfs_register_file('storage.cfg', sub {
    my (undef, $text) = @_;
    return { map { /\Aoxbow: (\S+)/ => { /^\t(\S+) (.*)$/mg } } split /\n\n/, $text };
});

sub config {
    return PVE::Cluster::cfs_read_file('storage.cfg');
}

sub disk {
    my ($config, $volid) = @_;
    my ($storeid, $volname) = split /:/, $volid, 2;
    return ($config->{$storeid}, $storeid, $volname);
}

sub disk_id_first {
    my ($config, $volid) = @_;
    return (disk($config, $volid))[1, 0, 2];
}

sub storage_of {
    my ($volid) = @_;
    return $volid =~ s/:.*//sr;
}

my %FUNCTIONS = (
    path => sub { $PLUGIN->path((disk(@_))[0, 2, 1], $_[2]) },
    vdisk_alloc => sub { "$_[1]:" . $PLUGIN->alloc_image($_[1], $_[0]{ $_[1] }, @_[2 .. 5]) },
    vdisk_free => sub { $PLUGIN->free_image(disk_id_first(@_)) },
    vdisk_list => sub { return { $_[1] => $PLUGIN->list_images($_[1], $_[0]{ $_[1] }, @_[2, 3], {}) } },
    vdisk_clone => sub { storage_of($_[1]) . ':' . $PLUGIN->clone_image(disk(@_), @_[2, 3]) },
    vdisk_create_base => sub { storage_of($_[1]) . ':' . $PLUGIN->create_base(disk_id_first(@_)) },
    activate_volumes => sub { $PLUGIN->activate_volume(disk_id_first($_[0], $_), $_[2], {}) for @{ $_[1] } },
    deactivate_volumes => sub { $PLUGIN->deactivate_volume(disk_id_first($_[0], $_), $_[2], {}) for @{ $_[1] } },
    volume_has_feature => sub { $PLUGIN->volume_has_feature((disk(@_[0, 2]))[0], $_[1], (disk(@_[0, 2]))[1, 2], $_[3]) },
    volume_export => sub { $PLUGIN->volume_export((disk(@_[0, 2]))[0, 1], $_[1], (disk(@_[0, 2]))[2], @_[3 .. $#_]) },
    volume_import => sub { $PLUGIN->volume_import((disk(@_[0, 2]))[0, 1], $_[1], (disk(@_[0, 2]))[2], @_[3 .. $#_]) },
);
for my $method (
    qw(rename_volume volume_export_formats volume_import_formats volume_resize volume_rollback_is_possible volume_size_info),
    qw(volume_snapshot volume_snapshot_delete volume_snapshot_needs_fsfreeze volume_snapshot_rollback)
) {
    $FUNCTIONS{$method} = sub { $PLUGIN->$method(disk(@_), @_[2 .. $#_]) };
}
*{ qualify_to_ref($_) } = $FUNCTIONS{$_} for keys %FUNCTIONS;

sub storage_info {
    my ($config) = @_;
    my %info;
    for my $storeid (keys %$config) {
        $info{$storeid}{shared} = grep { $_ eq $PLUGIN->type } @PVE::Storage::Plugin::SHARED_STORAGE;
        @{ $info{$storeid} }{qw(total avail used active)} = eval { $PLUGIN->status($storeid, $config->{$storeid}, {}) };
        warn $@ if $@;
    }
    return \%info;
}

1;
