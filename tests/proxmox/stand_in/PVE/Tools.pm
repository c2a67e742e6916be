# A stand-in for the three of Proxmox's helpers that the plugin uses.
package PVE::Tools;

use strict;
use warnings;

use File::Temp;
use IPC::Open3 qw(open3);

sub file_get_contents {
    my ($path) = @_;
    open my $file, '<', $path or die "cannot open $path: $!\n";
    local $/ = undef;
    my $text = <$file>;
    close $file;
    return $text;
}

sub file_read_firstline {
    my ($path) = @_;
    return (split /\n/, file_get_contents($path))[0];
}

# Always as with noerr.
sub run_command {
    my ($command, %options) = @_;
    my %files = (outfunc => File::Temp->new, errfunc => File::Temp->new);
    my $pid = open3(my $input, (map { '>&' . fileno $files{$_} } qw(outfunc errfunc)), @$command);
    close $input;
    my $is_late;
    local $SIG{ALRM} = sub { $is_late = kill 'KILL', $pid };
    alarm $options{timeout};
    waitpid $pid, 0;
    alarm 0;
    die "got timeout\n" if $is_late;
    my $status = $? & 127 ? -1 : $? >> 8;
    for my $function (keys %files) {
        $options{$function}->($_) for split /\n/, file_get_contents($files{$function}->filename);
    }
    return $status;
}

1;
