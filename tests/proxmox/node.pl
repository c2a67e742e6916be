#!/usr/bin/perl -T
# One Proxmox node, as far as storage goes: calls PVE::Storage's functions for proxmox_test.py, in taint mode like pvedaemon.
#
#     perl -T -I ... node.pl NODE_DIR ETC_PVE
#
# Reads lines of {"call", "args", "env"}, and answers each with {"result", "error", "log"}. The argument {"open": [MODE, PATH]} is a file.
use strict;
use warnings;
no warnings qw(once);    ## no critic (ProhibitNoWarnings): the plugin's variables

use IO::Handle;
use JSON qw(decode_json encode_json);
use Scalar::Util qw(tainted);

my ($directory, $etc) = map { /\A(.*)\z/s } @ARGV;
my $taint = substr $ARGV[0], 0, 0;
local %ENV = (PATH => "$directory/bin:/usr/sbin:/usr/bin:/sbin:/bin");

# These need Proxmox's compiled code or other packages, and nothing here calls them.
local @INC{qw(PVE/APIClient/LWP.pm PVE/DataCenterConfig.pm PVE/RADOS.pm PVE/RPCEnvironment.pm PVE/SSHInfo.pm)} = (__FILE__) x 5;
require PVE::Cluster;
PVE::Cluster::mount_at($etc, $directory);

# Installed, the plugin is loaded by PVE::Storage itself. Either way, it is registered before the schema is made.
if (!-e '/usr/share/perl5/PVE/Storage/Custom/OxbowPlugin.pm') {
    require PVE::Storage::Custom::OxbowPlugin;
    PVE::Storage::Custom::OxbowPlugin->register();
}
require PVE::Storage;

$PVE::Storage::Custom::OxbowPlugin::LINKS_DIR = "$directory/links";
$PVE::Storage::Custom::OxbowPlugin::NODES_DIR = "$etc/nodes";

my %OWN_CALLS = (
    limit_waits => sub {
        $PVE::Storage::Custom::OxbowPlugin::AVAILABLE_WAIT_S = $PVE::Storage::Custom::OxbowPlugin::STATUS_TIMEOUT_S = 1;
    },
    pvesm_add => sub {
        require PVE::API2::Storage::Config;
        return PVE::API2::Storage::Config->create($_[1]);
    },
);

sub argument {
    my ($value) = @_;
    return [map { argument($_) } @$value] if ref $value eq 'ARRAY';
    return defined $value && !ref $value ? $value . $taint : $value if ref $value ne 'HASH' || !$value->{open};
    my ($mode, $path) = map { /\A(.*)\z/s } @{ $value->{open} };
    open my $file, $mode, $path or die "cannot open $path: $!\n";
    return $file;
}

STDOUT->autoflush(1);
while (my $line = STDIN->getline) {
    my $request = decode_json($line);
    my @log;
    local $SIG{__WARN__} = sub { push @log, shift };
    local @ENV{ keys %{ $request->{env} } } = map { /\A(.*)\z/s } values %{ $request->{env} };
    my $function = $OWN_CALLS{ $request->{call} } // PVE::Storage->can($request->{call});
    my $result = eval {
        my $value = $function->(PVE::Storage::config(), @{ argument($request->{args}) });
        die "the size is tainted\n" if $request->{call} eq 'volume_size_info' && tainted($value);
        $value;
    };
    print encode_json({ result => $result, error => "$@", log => \@log }), "\n";
}
