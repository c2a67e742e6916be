# A stand-in for the module that knows a Proxmox node's name.
package PVE::INotify;

use strict;
use warnings;

use Sys::Hostname qw(hostname);

sub nodename {
    return hostname() =~ s/\..*//r;
}

1;
