# node.pl supplies nodename(), which is all that the plugin needs of this module.
package PVE::INotify;

use strict;
use warnings;

1;
