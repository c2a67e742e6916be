# The Proxmox VE storage type "oxbow": each disk is a replicated volume, attached by the oxbow command (docs/proxmox.md).
#
#     disk vm-100-disk-0          volume PREFIX.vm-100-disk-0, device /dev/oxbow/PREFIX.vm-100-disk-0, under an exclusive lease
#     its snapshot monday         snapshot pve.monday, so that it never has the name of one of Oxbow's own
#     template base-100-disk-0    the snapshot pve-template of its volume: read-only, so any number of nodes can attach it
#
# The plugin keeps no state. Its one decision is whether a node may take a disk from another, because only Proxmox knows where
# a guest belongs. pvedaemon runs in taint mode, so whatever reaches a command passes a pattern first.
package PVE::Storage::Custom::OxbowPlugin;

use strict;
use warnings;

use Digest::SHA qw(sha256_hex);
use Fcntl qw(O_RDONLY O_WRONLY SEEK_CUR);
use File::Glob qw(bsd_glob);
use IO::Handle;
use JSON qw(decode_json);
use List::Util qw(any min sum0);
use POSIX qw(ceil);
use Time::HiRes qw(sleep);

use PVE::Cluster;
use PVE::INotify;
use PVE::Tools;

use parent 'PVE::Storage::Plugin';

# The tests change these.
our $LINKS_DIR = '/dev/oxbow';
our $NODES_DIR = '/etc/pve/nodes';
our $AVAILABLE_WAIT_S = 60;    # after a power cut, guests start before the cluster has formed
our $STATUS_TIMEOUT_S = 5;     # pvestatd asks every 10 s

my $NEWEST_API = 15;
my $COMMAND_TIMEOUT_S = 50;    # Proxmox ends what holds a storage's lock after 60 s
my $GROWTH_WAIT_S = 10;
my $NAME_MAX = 63;
my $COPY_BYTES = 65_536;
my $TEMPLATE_SNAPSHOT = 'pve-template';
my $NAME_LABEL = 'proxmox/disk';
my $PREFIX = qr/[A-Za-z0-9][A-Za-z0-9_-]{0,23}/;    # no dot, so that no storage's names begin with another's prefix
my $TAGS = qr/[A-Za-z0-9._-]+(?:,[A-Za-z0-9._-]+)*/;
my $UUID = qr/[0-9a-f-]{36}/;
my $DISK = qr/(?:vm|base)-[1-9][0-9]*-[A-Za-z0-9._-]+/;

# ---- the command --------------------------------------------------------------------------------------------------------

sub checked {
    my ($value, $pattern, $what) = @_;
    my ($clean) = ($value // '') =~ /\A($pattern)\z/;
    return $clean // die "'" . ($value // '') . "' is not a valid $what\n";
}

sub number {
    my ($value) = @_;
    return 0 + checked($value, qr/[0-9]+/, 'number');
}

# Returns the answer, or undef and an error with the fields "error" and "text". A timeout of 0 is none.
sub try_oxbow {
    my ($verb, $names, $timeout_s) = @_;
    $timeout_s //= $COMMAND_TIMEOUT_S;
    my ($out, @said) = ('');
    my $status = eval {
        PVE::Tools::run_command(
            ['oxbow', '-o', 'json', @$verb, '--', @$names],
            outfunc => sub { $out .= shift },
            errfunc => sub { push @said, shift },
            timeout => $timeout_s,
            noerr => 1,
        );
    };
    if (!defined $status) {
        die $@ if $@ !~ /got timeout/;
        return (undef, { error => 'NO_ANSWER', text => "oxbowd did not answer within $timeout_s s; see 'oxbow status'" });
    }
    if ($status == 0) {
        my $answer = length $out ? decode_json($out) : {};
        warn "oxbow: $_\n" for @{ $answer->{warnings} // [] };
        return ($answer, undef);
    }
    my $error = eval { decode_json($said[-1]) } // {};
    my $text = join '; ', grep { length } @$error{qw(message hint)};
    $text ||= join('; ', @said) =~ s/\Aoxbow: //r || 'the command could not be run, or was interrupted';
    return (undef, { error => $error->{error} // '', reason => $error->{reason} // '', text => $text });
}

# Errors are one line, because a task's status is the last line of its log.
sub oxbow {
    my ($verb, $names, $timeout_s) = @_;
    my ($answer, $error) = try_oxbow($verb, $names // [], $timeout_s);
    return $answer // die "oxbow: $error->{text}\n";
}

# Proxmox has asked its user, and has no way to ask again. So a full trash does not stop a deletion or a rollback.
sub discard {
    my ($verb, $name, $timeout_s) = @_;
    my (undef, $error) = try_oxbow([@$verb, '--yes'], [$name], $timeout_s);
    return if !$error;
    die "oxbow: $error->{text}\n" if ($error->{reason} // '') ne 'TrashFull';
    warn "oxbow: the trash has no space, so this cannot be undone\n";
    oxbow([@$verb, qw(--yes --purge)], [$name], $timeout_s);
    return;
}

# ---- names --------------------------------------------------------------------------------------------------------------

sub parse_volname {
    my ($class, $volname) = @_;
    my $name = checked($volname, $DISK, 'disk name: it must be like vm-100-disk-0, of letters, digits and ._-');
    my ($kind, $vmid) = split /-/, $name;
    return ('images', $name, $vmid, undef, undef, $kind eq 'base', 'raw');
}

sub is_template {
    my ($volname) = @_;
    return scalar $volname =~ /\Abase-/;
}

sub prefix_of {
    my ($scfg) = @_;
    die "the storage has no oxbow-prefix in storage.cfg; add it with 'pvesm add oxbow', which chooses one\n"
        if !defined $scfg->{'oxbow-prefix'};
    return checked($scfg->{'oxbow-prefix'}, $PREFIX, 'oxbow-prefix');
}

# A RAM state is named after its snapshot, and may not fit. It then ends in a hash, and the volume's label has the disk's name.
sub volume_of {
    my ($scfg, $volname) = @_;
    my $disk = (__PACKAGE__->parse_volname($volname))[1];
    my $name = prefix_of($scfg) . ".$disk";
    return $name if length $name <= $NAME_MAX;
    return substr($name, 0, $NAME_MAX - 17) . '.' . substr(sha256_hex($disk), 0, 16);
}

sub snapshot_of {
    my ($scfg, $volname, $snapname) = @_;
    return volume_of($scfg, $volname) . '@pve.' . checked($snapname, qr/[A-Za-z0-9._-]+/, 'snapshot name');
}

# What a guest sees of the disk: the volume, or a snapshot of it.
sub source_of {
    my ($scfg, $volname, $snapname) = @_;
    return snapshot_of($scfg, $volname, $snapname) if length $snapname;
    return volume_of($scfg, $volname) . (is_template($volname) ? "\@$TEMPLATE_SNAPSHOT" : '');
}

sub path {
    my ($class, $scfg, $volname, $storeid, $snapname) = @_;
    my ($vtype, undef, $vmid) = $class->parse_volname($volname);
    my $path = "$LINKS_DIR/" . source_of($scfg, $volname, $snapname);
    return wantarray ? ($path, $vmid, $vtype) : $path;
}

# ---- the storage --------------------------------------------------------------------------------------------------------

# Proxmox refuses a plugin that is newer than itself, and warns of an older one.
sub api {
    return min(PVE::Storage::APIVER(), $NEWEST_API);
}

sub type {
    return 'oxbow';
}

push @PVE::Storage::Plugin::SHARED_STORAGE, type();

sub plugindata {
    return {
        content => [{ images => 1, rootdir => 1, none => 1 }, { images => 1, rootdir => 1 }],
        format => [{ raw => 1 }, 'raw'],
        'sensitive-properties' => {},
    };
}

# All plugins share one set of names, and a duplicate stops Proxmox's daemons.
sub properties {
    return {
        'oxbow-prefix' => {
            description => "The start of this storage's volume names. By default its ID and a random suffix.",
            type => 'string',
            pattern => '[A-Za-z0-9][A-Za-z0-9_-]{0,23}',
        },
        'oxbow-replicas' => {
            description => "The replica count of new disks. By default the cluster's.",
            type => 'integer',
            minimum => 1,
            maximum => 7,
        },
        'oxbow-min-in-sync' => {
            description => 'Writes to new disks wait while fewer replicas are in sync.',
            type => 'integer',
            minimum => 1,
        },
        'oxbow-tags' => {
            description => 'New disks use only pools that have all of these tags, separated by commas.',
            type => 'string',
            pattern => '[A-Za-z0-9._-]+(,[A-Za-z0-9._-]+)*',
        },
        'oxbow-encrypt' => { description => 'Encrypt new disks. oxbowd needs a master key.', type => 'boolean' },
    };
}

sub options {
    my %options = map { $_ => { optional => 1 } } keys %{ properties() }, qw(nodes disable content shared bwlimit);
    $options{'oxbow-prefix'}{fixed} = 1;
    return \%options;
}

# Random, because two Proxmox clusters are likely to have the same storage IDs and guest IDs.
sub on_add_hook {
    my ($class, $storeid, $scfg) = @_;
    open my $random, '<:raw', '/dev/urandom' or die "cannot open /dev/urandom: $!\n";
    sysread($random, my $bytes, 3) or die "cannot read /dev/urandom: $!\n";
    close $random;
    $scfg->{'oxbow-prefix'} //= substr($storeid =~ tr/./-/r, 0, 16) . '-' . unpack 'H*', $bytes;

    my $replicas = $scfg->{'oxbow-replicas'};
    die "oxbow-min-in-sync cannot be above oxbow-replicas, which is $replicas\n" if $replicas && ($scfg->{'oxbow-min-in-sync'} // 1) > $replicas;
    my $storages = PVE::Storage::config()->{ids};
    for my $other (grep { $_ ne $storeid } sort keys %$storages) {
        die "storage $other already has the oxbow-prefix $scfg->{'oxbow-prefix'}, and the two would share their disks\n"
            if ($storages->{$other}{'oxbow-prefix'} // '') eq $scfg->{'oxbow-prefix'};
    }
    return;
}

sub activate_storage {
    return 1;
}

# The bytes of disks that fit, if each node holds at most one replica of each.
sub usable_bytes {
    my ($pools, $field, $replicas) = @_;
    my %by_node;
    $by_node{ $_->{node_id} } += number($_->{$field}) for @$pools;
    my @nodes = sort { $b <=> $a } values %by_node;
    while (@nodes > 1 && $nodes[0] * $replicas > sum0(@nodes)) {
        shift @nodes;
        $replicas--;
    }
    return int(sum0(@nodes) / min($replicas, @nodes || 1));
}

sub status {
    my ($class, $storeid, $scfg) = @_;
    my @pools = @{ oxbow([qw(node pools)], [], $STATUS_TIMEOUT_S)->{pools} };
    for my $tag (split /,/, $scfg->{'oxbow-tags'} // '') {
        @pools = grep { index(",$_->{tags},", ",$tag,") >= 0 } @pools;
    }
    # Without a fixed default, a disk gets one replica on each node, up to three.
    my $replicas = $scfg->{'oxbow-replicas'} // (number(oxbow([qw(cluster settings)], [], $STATUS_TIMEOUT_S)->{default_replicas}) || 3);
    my ($total, $free) = map { usable_bytes(\@pools, $_, $replicas) } qw(size_bytes free_bytes);
    return ($total, $free, $total - $free, 1);
}

# ---- devices and leases -------------------------------------------------------------------------------------------------

# The guests whose configuration names the disk, which need not be the guest that it is named after. Without any, that guest.
sub guests_using {
    my ($storeid, $volname) = @_;
    my $owner = (__PACKAGE__->parse_volname($volname))[2];
    my (@users, @owners);
    for my $path (bsd_glob("$NODES_DIR/*/{qemu-server,lxc}/*.conf")) {
        my ($node, $vmid) = $path =~ m{/([^/]+)/[^/]+/([0-9]+)\.conf\z} or next;
        my $config = eval { PVE::Tools::file_get_contents($path) };
        next if !defined $config && !-e $path;    # it has just moved, or was destroyed
        die $@ if !defined $config;
        my $guest = { node => $node, vmid => $vmid, is_migrating => scalar $config =~ /^lock:\s*migrate\s*$/m };
        push @users, $guest if $config =~ /^[^#\n]*[\s:=,]\Q$storeid:$volname\E(?:,|\s*$)/m;
        push @owners, $guest if $vmid == $owner;
    }
    return @users ? @users : @owners;
}

# False if no other node holds the disk's lease. True if one does, but Proxmox has given the disk's guests to this node: the holder
# is then a node that HA gave up on, or one that never deactivated the disk. Otherwise a guest may be running there, and this dies.
sub must_fence {
    my ($storeid, $scfg, $volname) = @_;
    my $volume = volume_of($scfg, $volname);
    my @holders = @{ oxbow([qw(lease show)], [$volume])->{holders} } or return 0;
    my %is_this = map { $_->{id} => $_->{is_this} } @{ oxbow([qw(node list)])->{nodes} };
    return 0 if any { $is_this{ $_->{node_id} // '' } } @holders;

    my $holder = $holders[0]{node} // $holders[0]{host} // 'another host';
    my $held = "oxbow: $volume is in use on $holder";
    my @guests = guests_using($storeid, $volname);
    die "$held, and no guest has this disk; run 'oxbow detach $volume' there, or 'oxbow lease revoke $volume'\n" if !@guests;
    for my $guest (@guests) {
        die "$held, and guest $guest->{vmid} belongs to node $guest->{node}\n" if $guest->{node} ne PVE::INotify::nodename();
        die "$held, and guest $guest->{vmid} is being migrated\n" if $guest->{is_migrating};
    }
    # A node that was cut off still sees the guests that HA has since restarted elsewhere as its own.
    die "$held, and this node has no quorum\n" if !PVE::Cluster::check_cfs_quorum(1);
    warn "oxbow: taking $volume from $holder, because guest $guests[0]{vmid} belongs to this node\n";
    return 1;
}

# If the previous migration's source never released the disk and the guest has not written to it since, this migration's source is
# itself only the incoming host. The target would replace it as that, and cut the running guest off. So it becomes the holder first.
sub finish_hand_over {
    my ($storeid, $scfg, $volname, $source_node) = @_;
    my $volume = volume_of($scfg, $volname);
    my $lease = oxbow([qw(lease show)], [$volume]);
    return if ($lease->{incoming}{host} // '') !~ /\A\Q$source_node\E(?:\.|\z)/;
    return if any { $_->{node} ne $source_node } guests_using($storeid, $volname);
    oxbow([qw(lease revoke --yes), '--node=' . checked($lease->{holders}[0]{node_id}, $UUID, 'node')], [$volume]);
    return;
}

# Oxbow refuses a migration while any host is cut off, because the guest might come from there. Here its source is known.
sub forget_cut_off {
    my ($volume, $source_node) = @_;
    my $lease = oxbow([qw(lease show)], [$volume]);
    return if !$lease->{cut_off_hosts} || !$lease->{cut_off};
    return if ($lease->{holders}[0]{host} // '') !~ /\A\Q$source_node\E(?:\.|\z)/;
    oxbow([qw(lease forget --yes)], [$volume]);
    return;
}

sub attach {
    my ($source, @lease) = @_;
    my @verb = ('attach', "--as=$source", '--until-reboot', @lease);
    my ($device, $error) = try_oxbow(\@verb, [$source]);
    return if $device && $device->{link} eq "$LINKS_DIR/$source";
    die "oxbow: $error->{text}\n" if $error && $error->{error} ne 'EXISTS';
    # A device was left here, and its volume was since renamed or deleted on another node. One that is in use is not detached.
    # Without a device, either another volume has the link, or this one is attached in another way.
    oxbow(['detach'], [$_]) for $device ? checked($device->{id}, $UUID, 'UUID') : ("$LINKS_DIR/$source", $source);
    oxbow(\@verb, [$source]);
    return;
}

sub wait_available {
    my ($volume) = @_;
    my $deadline = time + $AVAILABLE_WAIT_S;
    my $has_told;
    while (1) {
        my ($shown, $error) = try_oxbow([qw(volume show)], [$volume]);
        last if $shown && $shown->{health} ne 'unavailable';
        my $why = $shown ? "$volume is unavailable: $shown->{status}{message}" : $error->{text};
        die "oxbow: $why\n" if time >= $deadline || ($error && $error->{error} eq 'NOENT');
        warn "oxbow: waiting for up to $AVAILABLE_WAIT_S s: $why\n" if !$has_told++;
        sleep 1;
    }
    return;
}

sub activate_volume {
    my ($class, $storeid, $scfg, $volname, $snapname) = @_;
    my $source = source_of($scfg, $volname, $snapname);
    wait_available(volume_of($scfg, $volname));
    if ($source =~ /@/) {
        attach($source);
    } elsif ($ENV{PVE_MIGRATED_FROM}) {    # qemu-server sets it in the process that starts a live migration's target
        finish_hand_over($storeid, $scfg, $volname, $ENV{PVE_MIGRATED_FROM});
        forget_cut_off($source, $ENV{PVE_MIGRATED_FROM});
        attach($source, '--incoming');
    } else {
        attach($source, '--exclusive', must_fence($storeid, $scfg, $volname) ? '--force' : ());
    }
    return 1;
}

sub snapshots_attached {
    my ($volume) = @_;
    return map { m{/(\Q$volume\E\@[A-Za-z0-9._-]+)\z} } bsd_glob("$LINKS_DIR/$volume\@*");
}

# Proxmox often leaves snapshots active, and one that stays here cannot be deleted once its guest has moved. So they go with
# the disk, unless another task still reads them.
sub deactivate_volume {
    my ($class, $storeid, $scfg, $volname, $snapname) = @_;
    my $volume = volume_of($scfg, $volname);
    oxbow(['detach'], [$volume]) if !length $snapname;
    for my $snapshot (length $snapname ? snapshot_of($scfg, $volname, $snapname) : snapshots_attached($volume)) {
        my (undef, $error) = try_oxbow(['detach'], [$snapshot]);
        die "oxbow: $error->{text}\n" if $error && $error->{error} ne 'BUSY';
    }
    return 1;
}

# For changes that need a disk without a writer. Dies if it is in use, here or elsewhere.
sub vacate {
    my ($storeid, $scfg, $volname) = @_;
    my $volume = volume_of($scfg, $volname);
    oxbow(['detach'], [$_]) for $volume, snapshots_attached($volume);
    oxbow([qw(lease revoke --yes)], [$volume]) if must_fence($storeid, $scfg, $volname);
    return $volume;
}

# ---- disks --------------------------------------------------------------------------------------------------------------

sub create {
    my ($scfg, $volname, $size_bytes) = @_;
    my $disk = (__PACKAGE__->parse_volname($volname))[1];
    die "the disk name '$disk' is longer than $NAME_MAX characters\n" if length $disk > $NAME_MAX;
    my $volume = volume_of($scfg, $disk);
    my @options = ('--size=' . number($size_bytes));
    push @options, '--replicas=' . number($scfg->{'oxbow-replicas'}) if $scfg->{'oxbow-replicas'};
    push @options, '--allow-degraded';    # backups and snapshots allocate disks too, and must work while a node is down
    push @options, '--min-in-sync=' . number($scfg->{'oxbow-min-in-sync'}) if $scfg->{'oxbow-min-in-sync'};
    push @options, '--tags=' . checked($scfg->{'oxbow-tags'}, $TAGS, 'list of tags') if length $scfg->{'oxbow-tags'};
    push @options, '--encrypt' if $scfg->{'oxbow-encrypt'};
    push @options, "--label=$NAME_LABEL=$disk" if $volume ne prefix_of($scfg) . ".$disk";
    my $made = oxbow([qw(volume create), @options], [$volume]);
    warn "oxbow: $volume is $made->{health}: $made->{status}{message}\n" if $made->{health} ne 'healthy';
    return $disk;
}

sub alloc_image {
    my ($class, $storeid, $scfg, $vmid, $format, $name, $size_kib) = @_;
    die "Oxbow stores only raw disks, not $format\n" if $format ne 'raw';
    $name ||= $class->find_free_diskname($storeid, $scfg, $vmid, 'raw');
    die "the disk name '$name' must begin with 'vm-$vmid-'\n" if index($name, "vm-$vmid-") != 0;
    return create($scfg, $name, sprintf '%.0f', ceil($size_kib * 1024));
}

sub free_image {
    my ($class, $storeid, $scfg, $volname) = @_;
    discard([qw(volume delete)], vacate($storeid, $scfg, $volname));
    return;
}

sub list_images {
    my ($class, $storeid, $scfg, $vmid, $vollist, $cache) = @_;
    my $prefix = prefix_of($scfg);
    my @disks;
    for my $volume (@{ $cache->{oxbow_volumes} //= oxbow([qw(volume list)])->{volumes} }) {
        my @names = ($volume->{name} =~ s/\A\Q$prefix\E\.//r, $volume->{labels}{$NAME_LABEL} // ());
        my ($disk) = grep { volume_of($scfg, $_) eq $volume->{name} } map { /\A($DISK)\z/ } reverse @names or next;
        my ($volid, $owner) = ("$storeid:$disk", ($class->parse_volname($disk))[2]);
        next if $vollist ? !any { $_ eq $volid } @$vollist : $vmid && $vmid != $owner;
        push @disks, { volid => $volid, vmid => $owner, format => 'raw', size => number($volume->{size_bytes}) };
    }
    return \@disks;
}

sub volume_size_info {
    my ($class, $scfg, $storeid, $volname, $timeout_s) = @_;
    my $volume = oxbow([qw(volume show)], [volume_of($scfg, $volname)], $timeout_s || undef);
    my $size = number($volume->{size_bytes});
    return wantarray ? ($size, 'raw', number($volume->{own_bytes} // 0), undef) : $size;
}

sub device_bytes {
    my ($device) = @_;
    return 512 * PVE::Tools::file_read_firstline('/sys/class/block/' . checked($device =~ s{.*/}{}r, qr/\w+/, 'device') . '/size');
}

# QEMU or resize2fs looks at the device as soon as this returns.
sub volume_resize {
    my ($class, $scfg, $storeid, $volname, $size_bytes, $running, $snapname) = @_;
    die "a snapshot or a template cannot be resized\n" if length $snapname || is_template($volname);
    my $volume = volume_of($scfg, $volname);
    oxbow([qw(volume grow), '--size=' . number($size_bytes)], [$volume]);

    my ($here) = grep { $_->{state} eq 'attached' } @{ oxbow([qw(attachment list)], [$volume])->{attachments} } or return 1;
    my $deadline = time + ($here->{by} eq 'nbd' ? 0 : $GROWTH_WAIT_S);
    sleep 0.05 while device_bytes($here->{device}) < $size_bytes && time < $deadline;
    return 1 if device_bytes($here->{device}) >= $size_bytes;

    my (undef, $error) = try_oxbow(['detach'], [$volume]);
    die "oxbow: $volume has grown, but its $here->{by} device has not; stop the guest, then run 'qm disk rescan' or 'pct rescan'\n"
        if $error;
    return $class->activate_volume($storeid, $scfg, $volname);
}

sub rename_volume {
    my ($class, $scfg, $storeid, $volname, $vmid, $new_name) = @_;
    $new_name ||= $class->find_free_diskname($storeid, $scfg, $vmid, 'raw');
    my $new_volume = volume_of($scfg, $new_name);
    die "a template cannot be renamed, nor can a disk get a template's name\n" if is_template($volname) || is_template($new_name);
    die "the disk name '$new_name' is too long\n" if $new_volume ne prefix_of($scfg) . ".$new_name";
    oxbow([qw(volume rename)], [vacate($storeid, $scfg, $volname), $new_volume]);
    return "$storeid:$new_name";
}

sub volume_has_feature {
    my ($class, $scfg, $feature, $storeid, $volname, $snapname) = @_;
    my $is_read_only = length $snapname || is_template($volname);
    return 1 if $feature eq 'copy';
    return 1 if $feature eq 'snapshot' && !is_template($volname);
    return 1 if $feature eq 'sparseinit' && !length $snapname;
    return 1 if any { $feature eq $_ } $is_read_only ? qw(clone) : qw(template rename);
    return 0;
}

# ---- snapshots, templates and clones ------------------------------------------------------------------------------------

sub volume_snapshot {
    my ($class, $scfg, $storeid, $volname, $snapname) = @_;
    oxbow([qw(snapshot create)], [snapshot_of($scfg, $volname, $snapname)]);
    return;
}

# A container's file system has dirty pages on the host.
sub volume_snapshot_needs_fsfreeze {
    return 1;
}

sub volume_snapshot_delete {
    my ($class, $scfg, $storeid, $volname, $snapname) = @_;
    my $snapshot = snapshot_of($scfg, $volname, $snapname);
    oxbow(['detach'], [$snapshot]);
    oxbow([qw(snapshot delete --yes)], [$snapshot]);
    return;
}

# Proxmox asks this of every disk before it stops the guest.
sub volume_rollback_is_possible {
    my ($class, $scfg, $storeid, $volname, $snapname) = @_;
    oxbow([qw(snapshot show)], [snapshot_of($scfg, $volname, $snapname)]);
    return 1;
}

sub volume_snapshot_rollback {
    my ($class, $scfg, $storeid, $volname, $snapname) = @_;
    vacate($storeid, $scfg, $volname);
    discard([qw(volume revert)], snapshot_of($scfg, $volname, $snapname), 0);    # it may have much to copy
    return;
}

sub create_base {
    my ($class, $storeid, $scfg, $volname) = @_;
    die "$volname is already a template\n" if is_template($volname);
    my $base = $volname =~ s/\Avm-/base-/r;
    die "the disk name '$volname' is too long for a template\n" if volume_of($scfg, $base) ne prefix_of($scfg) . ".$base";
    my $volume = vacate($storeid, $scfg, $volname);
    # An earlier attempt may have left one, with older content.
    my (undef, $error) = try_oxbow([qw(snapshot delete --yes)], ["$volume\@$TEMPLATE_SNAPSHOT"]);
    die "oxbow: $error->{text}\n" if $error && $error->{error} ne 'NOENT';
    oxbow([qw(snapshot create)], ["$volume\@$TEMPLATE_SNAPSHOT"]);
    oxbow([qw(volume rename)], [$volume, volume_of($scfg, $base)]);
    return $base;
}

# A clone outlives its origin, so its name does not mention it.
sub clone_image {
    my ($class, $scfg, $storeid, $volname, $vmid, $snapname) = @_;
    my $source = source_of($scfg, $volname, $snapname);
    die "a linked clone needs a template or a snapshot, and $volname is neither\n" if $source !~ /@/;
    my $name = $class->find_free_diskname($storeid, $scfg, $vmid, 'raw');
    oxbow([qw(volume clone)], [$source, volume_of($scfg, $name)]);
    return $name;
}

# ---- import and export --------------------------------------------------------------------------------------------------

sub volume_import_formats {
    my ($class, $scfg, $storeid, $volname, $snapname, $base_snapshot, $with_snapshots) = @_;
    return defined $base_snapshot || $with_snapshots ? () : ('raw+size');
}

sub volume_export_formats {
    my ($class, @arguments) = @_;
    return $class->volume_import_formats(@arguments);
}

sub stream_check {
    my ($format, $base_snapshot, $with_snapshots) = @_;
    die "Oxbow transfers disks only as raw+size, whole and without their snapshots\n"
        if $format ne 'raw+size' || defined $base_snapshot || $with_snapshots;
    return;
}

# Not dd, which takes a stream that was cut off for a complete one.
sub copy_bytes {
    my ($from, $to, $size_bytes, $skips_zeroes) = @_;
    my $done = 0;
    while (1) {
        my $count = sysread($from, my $data, $COPY_BYTES);
        next if !defined $count && $!{EINTR};
        die "cannot read at byte $done: $!\n" if !defined $count;
        last if !$count;
        die "the disk's data is longer than its $size_bytes bytes\n" if $done + $count > $size_bytes;
        if ($skips_zeroes && $data eq "\0" x $count) {
            sysseek $to, $count, SEEK_CUR or die "cannot seek past byte $done: $!\n";
            $data = '';
        }
        while (length $data) {
            my $written = syswrite $to, $data;
            die "cannot write at byte $done: $!\n" if !defined $written && !$!{EINTR};
            substr $data, 0, $written // 0, '';
        }
        $done += $count;
    }
    die "the disk's data ends after $done of $size_bytes bytes\n" if $done < $size_bytes;
    return;
}

sub volume_export {
    my ($class, $scfg, $storeid, $stream, $volname, $format, $snapname, $base_snapshot, $with_snapshots) = @_;
    stream_check($format, $base_snapshot, $with_snapshots);
    my $path = $class->path($scfg, $volname, $storeid, $snapname);
    my $was_active = -e $path;
    $class->activate_volume($storeid, $scfg, $volname, $snapname);
    my $is_done = eval {
        sysopen(my $device, $path, O_RDONLY) or die "cannot open $path: $!\n";
        my $size_bytes = device_bytes(readlink $path);
        PVE::Storage::Plugin::write_common_header($stream, $size_bytes);
        copy_bytes($device, $stream, $size_bytes, 0);
        close $device;
    };
    my $failure = $@;
    try_oxbow(['detach'], [source_of($scfg, $volname, $snapname)]) if !$was_active;
    die $failure if !$is_done;
    return;
}

sub volume_import {
    my ($class, $scfg, $storeid, $stream, $volname, $format, $snapname, $base_snapshot, $with_snapshots, $allow_rename) = @_;
    stream_check($format, $base_snapshot, $with_snapshots);
    my (undef, $disk, $vmid, undef, undef, $is_template) = $class->parse_volname($volname);
    my $size_bytes = PVE::Storage::Plugin::read_common_header($stream);
    my $allocate = sub {
        if ($allow_rename && @{ $class->list_images($storeid, $scfg, undef, ["$storeid:$disk"]) }) {
            $disk = $class->find_free_diskname($storeid, $scfg, $vmid, 'raw');
            $disk =~ s/\Avm-/base-/ if $is_template;
        }
        return create($scfg, $disk, $size_bytes);
    };
    my $volume = volume_of($scfg, $class->cluster_lock_storage($storeid, $scfg->{shared}, undef, $allocate));
    my $is_done = eval {
        attach($volume, '--exclusive');
        sysopen(my $device, "$LINKS_DIR/$volume", O_WRONLY) or die "cannot open $LINKS_DIR/$volume: $!\n";
        copy_bytes($stream, $device, $size_bytes, 1);
        ($device->sync && close $device) or die "cannot write to $LINKS_DIR/$volume: $!\n";
        oxbow(['detach'], [$volume]);
        oxbow([qw(snapshot create)], ["$volume\@$TEMPLATE_SNAPSHOT"]) if $is_template;
        1;
    };
    return "$storeid:$disk" if $is_done;
    my $failure = $@;
    eval { $class->free_image($storeid, $scfg, $disk); 1 } or warn $@;
    die $failure;
}

1;
