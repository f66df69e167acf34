# Usage: perl -T call.pl PLUGIN HOST_DIRECTORY API_VERSION METHOD JSON_ARGUMENTS
#
# Calls one method of the plugin with tainted arguments, and prints its results as a JSON array.
# The argument "<FILE" or ">FILE" is passed as an open file.
# The packages below are minimal stand-ins for Proxmox VE's packages. A method that the plugin
# would inherit is missing here, so that calling it fails.
use v5.36;

use File::Temp ();
use IO::Socket::UNIX ();
use JSON ();
use Scalar::Util qw(tainted);

my ($plugin, $host, $api, $method) = map { /(.*)/ } @ARGV;
my $taint = substr($ARGV[0], 0, 0);

sub PVE::Storage::APIVER () { return int($api) }

sub PVE::RPCEnvironment::is_worker (@) { return 1 }

sub PVE::Storage::Plugin::write_common_header ($file, $size) { return syswrite($file, pack('Q<', $size)) }

sub PVE::Storage::Plugin::read_common_header ($file) {
    sysread($file, my $header, 8) == 8 or die "the stream has no header\n";
    return unpack('Q<', $header);
}

sub PVE::Storage::Plugin::find_free_diskname ($class, $storeid, $scfg, $vmid, @) {
    my @taken;
    $_->{volid} =~ /-disk-(\d+)$/ and $taken[$1] = 1
        for $class->list_images($storeid, $scfg, $vmid)->@*;
    my ($free) = grep { !$taken[$_] } 0 .. @taken;
    return "vm-$vmid-disk-$free";
}

sub PVE::Tools::run_command ($command, %options) {
    if (ref($command->[0])) { # a pipeline
        my $line = join(' | ', map { join(' ', map { quotemeta } @$_) } @$command);
        $command = ['/bin/bash', '-c', "set -o pipefail; $line"];
    }
    die "tainted argument in @$command\n" if grep { tainted($_) } @$command;
    my $errors = File::Temp->new();
    my $pid = open(my $output, '-|') // die "cannot fork: $!\n";
    if (!$pid) {
        open(STDIN, '<&', $1) if ($options{input} // '') =~ /\A<&(\d+)\z/;
        open(STDOUT, '>&', $1) if ($options{output} // '') =~ /\A>&(\d+)\z/;
        open(STDERR, '>&', $errors) && exec(@$command);
        die "cannot run @$command: $!\n";
    }
    local $SIG{ALRM} = sub (@) { kill('KILL', $pid); die "got timeout\n" };
    alarm($options{timeout} // 0);
    $options{outfunc}->(s/\n//r) for <$output>;
    my $succeeded = close($output);
    alarm(0);
    seek($errors, 0, 0);
    ($options{errfunc} // sub ($line) { say STDERR $line })->(s/\n//r) for <$errors>;
    die "wait status $?\n" if !$succeeded;
    return 0;
}

sub PVE::QemuServer::Monitor::mon_cmd ($vmid, $command, %arguments) {
    delete $arguments{timeout};
    my $qmp = IO::Socket::UNIX->new("$host/$vmid.qmp") or die "VM $vmid is not running\n";
    say $qmp JSON::encode_json({ execute => 'qmp_capabilities' });
    say $qmp JSON::encode_json({ execute => $command, arguments => \%arguments, id => 1 });
    while (my $line = <$qmp>) {
        my $reply = JSON::decode_json($line);
        return $reply->{return} // die $line if $reply->{id};
    }
    die "VM $vmid has stopped\n";
}

# Returns references to the defined scalars in a data structure.
sub scalars ($reference) {
    my $value = $$reference;
    return map { scalars(\$_) } ref($value) eq 'HASH' ? values %$value : @$value if ref($value);
    return defined($value) ? $reference : ();
}

$SIG{__WARN__} = sub ($warning) { print STDERR $warning; exit(1) };
($ENV{PATH}) = $ENV{PATH} =~ /(.*)/;
$INC{"PVE/$_.pm"} = __FILE__ for qw(RPCEnvironment Storage/Plugin Tools QemuServer/Monitor);
require $plugin;

no warnings 'once';
my $class = 'PVE::Storage::Custom::AshlarPlugin';
$PVE::Storage::Custom::AshlarPlugin::KEY_DIR = "$host/..";
$PVE::Storage::Custom::AshlarPlugin::SOCKET_DIR = "$host/sockets";
die "the storage is not shared\n" if $PVE::Storage::Plugin::SHARED_STORAGE[0] ne $class->type();

my $arguments = JSON::decode_json($ARGV[4]);
$$_ .= $taint for scalars(\$arguments);
for my $argument (@$arguments) {
    my ($mode, $path) = ($argument // '') =~ m{\A([<>])(/.*)} or next;
    open(my $file, $mode, $path) or die "cannot open $path: $!\n";
    $argument = $file;
}
my $results = [$class->$method(@$arguments)];
# Proxmox VE passes these results to other programs.
die "$method has a tainted result\n"
    if $method =~ /path|options|size|parse/ && grep { tainted($$_) } scalars(\$results);
print JSON->new->canonical->encode($results);
