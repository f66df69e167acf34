# The Proxmox VE storage type "ashlar". Each disk is an image in one pool, and QEMU reaches it through
# the NBD server that `ashlar image attach` runs on the host.
#
# Proxmox VE runs in Perl's taint mode, so each outside value passes a pattern before it is used.
# It also defines the order of the arguments, which differs between methods.
#
# SPDX-License-Identifier: Apache-2.0
package PVE::Storage::Custom::AshlarPlugin;

use v5.36;

use Digest::SHA qw(sha256_hex);
use JSON qw(decode_json);
use List::Util qw(any first min);
use POSIX qw(ceil);

use PVE::RPCEnvironment ();
use PVE::Tools ();

use parent 'PVE::Storage::Plugin';

our $KEY_DIR = '/etc/pve/priv/storage';
our $SOCKET_DIR = '/run/ashlar-proxmox';

my $NEWEST_API = 15;

# Times in seconds.
my $COMMAND_TIMEOUT = 50; # Proxmox VE aborts an operation that holds a storage's lock for 60 s.
my $STATUS_TIMEOUT = 5; # pvestatd asks all storages in turn, every 10 s.
my $RECONNECT_DELAY = 600;
my $CLUSTER_WAIT = 900; # After a power cut, Proxmox VE starts each guest only once.

my $UNAVAILABLE = 4; # an exit status of ashlar

my $NAME = qr/[A-Za-z0-9][A-Za-z0-9._-]*/;
my $DISK = qr/(vm|base)-([1-9][0-9]*)-$NAME/;

# For each feature, the kinds of volume that have it.
my %FEATURES = (
    clone => [qw(template snapshot)],
    copy => [qw(disk template snapshot)],
    rename => [qw(disk)],
    snapshot => [qw(disk snapshot)],
    sparseinit => [qw(disk template)],
    template => [qw(disk)],
);

# Without this, a migration would copy a disk and then delete its source.
push @PVE::Storage::Plugin::SHARED_STORAGE, 'ashlar';

# Names and commands

my sub checked ($description, $value, $pattern) {
    my ($untainted) = $value =~ /\A($pattern)\z/
        or die "cannot use '$value' as $description of an Ashlar storage\n";
    return $untainted;
}

my sub pool ($scfg) { return checked('the pool', $scfg->{pool}, $NAME) }

my sub disk_name ($volname) { return checked('a disk name (vm-ID-NAME)', $volname, $DISK) }

# Returns POOL/IMAGE or POOL/IMAGE@SNAPSHOT.
my sub image ($scfg, $volname, $snapshot = undef) {
    my $image = pool($scfg) . '/' . disk_name($volname);
    return $image if !length($snapshot);
    return "$image\@" . checked('a snapshot name', $snapshot, $NAME);
}

# The names can exceed the 107 bytes of a socket address, so the path has their hash.
# Running guests depend on this path across upgrades.
my sub socket_path ($storeid, $image) {
    my $hash = sha256_hex(checked('the ID', $storeid, $NAME) . ":$image");
    return "$SOCKET_DIR/" . substr($hash, 0, 32) . '.sock';
}

# Runs ashlar once. Returns its decoded output, or undef and a report with the error and its kind.
my sub try_ashlar ($key, $arguments, %options) {
    my ($output, @errors) = ('');
    my $succeeded = eval {
        PVE::Tools::run_command(
            ['ashlar', '--cluster', $key, '--json', @$arguments],
            $options{input}
                ? (input => '<&' . fileno($options{input}))
                : (timeout => $options{timeout} || $COMMAND_TIMEOUT),
            outfunc => sub ($line, @) { $output .= $line },
            errfunc => sub ($line, @) { push @errors, $line },
        );
        1;
    };
    return decode_json($output || '{}') if $succeeded;

    my $failure = $@ =~ s/\s+\z//r;
    my $report = eval { decode_json($errors[-1] // '') };
    return (undef, $report) if ref($report) eq 'HASH';
    my $exit = $failure =~ /got timeout/ ? $UNAVAILABLE : 1;
    return (undef, { error => join('; ', @errors, $failure), kind => 'error', exit => $exit });
}

# Runs ashlar and returns its decoded output, or an empty hash if it prints nothing. It dies on errors.
# The options are:
#   tolerate  a kind of error for which it returns undef
#   timeout   in seconds
#   input     a file handle for standard input; the command then has no timeout
#   wait      in a task, repeat the command while the cluster is unavailable
my sub ashlar ($storeid, $arguments, %options) {
    my $key = "$KEY_DIR/" . checked('the ID', $storeid, $NAME) . '.toml';
    die "cannot find the key of storage '$storeid': run `ashlar key create NAME --provision"
        . " --images POOL` on an Ashlar node, and copy the file to $key\n"
        if !-f $key;

    my $deadline = $options{wait} && PVE::RPCEnvironment->is_worker() ? time() + $CLUSTER_WAIT : 0;
    my ($result, $report) = try_ashlar($key, $arguments, %options);
    while ($report && $report->{exit} == $UNAVAILABLE && time() < $deadline) {
        say STDERR "storage '$storeid': waiting for the Ashlar cluster: $report->{error}";
        sleep(1);
        ($result, $report) = try_ashlar($key, $arguments, %options);
    }
    return $result if !$report || $report->{kind} eq ($options{tolerate} // '');
    my $cause = join('; ', grep { length } $report->@{qw(error next)});
    die "storage '$storeid': `ashlar @$arguments` failed: $cause\n";
}

my sub images ($storeid, $scfg, %options) {
    return ashlar($storeid, ['image', 'list', pool($scfg)], %options)->@*;
}

my sub byte_count ($value) { return int(checked('a size', $value, qr/[0-9]+/)) }

my sub whole_kibibytes ($bytes) { return byte_count(ceil($bytes / 1024) * 1024) }

# Runs attach, reattach or detach for this host. Detach fails as "busy" while the image has clients.
my sub attachment ($verb, $storeid, $image, %options) {
    ashlar($storeid, ['image', $verb, $image, '--socket', socket_path($storeid, $image)], %options);
    return;
}

my sub rename_image ($storeid, $scfg, $from, $to) {
    attachment('detach', $storeid, image($scfg, $from));
    ashlar($storeid, ['image', 'rename', image($scfg, $from), image($scfg, $to)]);
    return;
}

my sub new_disk_name ($class, $storeid, $scfg, $vmid, $requested = undef) {
    my $name = $requested || $class->find_free_diskname($storeid, $scfg, $vmid, 'raw');
    return checked("a disk name (vm-$vmid-NAME)", $name, qr/vm-\Q$vmid\E-$NAME/);
}

# The storage

# Proxmox VE refuses a newer version than its own, and warns about an older version.
sub api (@) { return min(PVE::Storage::APIVER(), $NEWEST_API) }

sub type (@) { return 'ashlar' }

sub plugindata (@) {
    return {
        content => [{ images => 1 }, { images => 1 }],
        format => [{ raw => 1 }, 'raw'],
        'sensitive-properties' => {},
    };
}

# Proxmox VE already defines all the options, and refuses a second definition.
sub properties (@) { return {} }

sub options (@) {
    my %optional = map { $_ => { optional => 1 } } qw(bwlimit content disable nodes shared);
    return { pool => { fixed => 1 }, %optional };
}

sub on_add_hook ($class, $storeid, $scfg, @) {
    $class->status($storeid, $scfg);
    images($storeid, $scfg);
    return undef;
}

sub activate_storage (@) { return 1 }

sub status ($class, $storeid, $scfg, @) {
    my $name = pool($scfg);
    my $pools = ashlar($storeid, ['pool', 'list'], timeout => $STATUS_TIMEOUT);
    my $pool = first { $_->{name} eq $name } @$pools;
    die "storage '$storeid': cannot find pool '$name': check `ashlar pool list` and"
        . " `ashlar key list` on an Ashlar node\n"
        if !$pool;
    # A new leader may not know the capacity yet.
    my ($total, $free) = map { byte_count($pool->{capacity}{$_} // 0) } qw(bytes_total bytes_free);
    return ($total, $free, $total - $free, 1);
}

# Disks

# A clone outlives its template, so its name does not refer to the template.
sub parse_volname ($class, $volname, @) {
    my $name = disk_name($volname);
    my ($prefix, $vmid) = $name =~ $DISK;
    return ('images', $name, $vmid, undef, undef, $prefix eq 'base', 'raw');
}

sub list_images ($class, $storeid, $scfg, $vmid = undef, $volids = undef, @) {
    my @disks;
    for my $image (images($storeid, $scfg)) {
        my ($name, undef, $owner) = $image->{name} =~ /\A($DISK)\z/ or next;
        next if $name =~ /\.incoming\z/; # `ashlar image import` has not finished
        my $volid = "$storeid:$name";
        my $wanted = $volids ? any { $_ eq $volid } @$volids : $owner eq ($vmid // $owner);
        next if !$wanted;
        my $size = byte_count($image->{size});
        push @disks, { volid => $volid, vmid => $owner, format => 'raw', size => $size };
    }
    return \@disks;
}

# The used space is reported as 0, because counting it can outlast the caller's timeout.
# The start of a guest asks for some sizes before it activates the disks.
sub volume_size_info ($class, $scfg, $storeid, $volname, $timeout = undef, @) {
    my @images = images($storeid, $scfg, timeout => $timeout, wait => !$timeout);
    my $image = first { $_->{name} eq $volname } @images;
    die "cannot find disk '$storeid:$volname': see `pvesm list $storeid`\n" if !$image;
    my $size = byte_count($image->{size});
    return wantarray ? ($size, 'raw', 0, undef) : $size;
}

sub volume_has_feature ($class, $scfg, $feature, $storeid, $volname, $snapshot = undef, @) {
    my $kind = length($snapshot) ? 'snapshot' : $volname =~ /\Abase-/ ? 'template' : 'disk';
    return (any { $_ eq $kind } ($FEATURES{$feature} // [])->@*) ? 1 : 0;
}

sub alloc_image ($class, $storeid, $scfg, $vmid, $format, $requested, $kibibytes, @) {
    die "cannot create a $format disk on storage '$storeid': use the format raw\n"
        if $format ne 'raw';
    my $name = new_disk_name($class, $storeid, $scfg, $vmid, $requested);
    my $size = whole_kibibytes($kibibytes * 1024);
    ashlar($storeid, ['image', 'create', image($scfg, $name), '--size', $size]);
    return $name;
}

sub free_image ($class, $storeid, $scfg, $volname, @) {
    my $image = image($scfg, $volname);
    attachment('detach', $storeid, $image);
    ashlar($storeid, ['image', 'delete', $image, '--force'], tolerate => 'does not exist');
    return undef;
}

sub rename_volume ($class, $scfg, $storeid, $volname, $vmid, $requested = undef, @) {
    my $name = new_disk_name($class, $storeid, $scfg, $vmid, $requested);
    rename_image($storeid, $scfg, $volname, $name);
    return "$storeid:$name";
}

sub create_base ($class, $storeid, $scfg, $volname, @) {
    my $name = disk_name($volname);
    $name =~ s/\Avm-/base-/ or die "cannot convert '$storeid:$name': it is already a template\n";
    rename_image($storeid, $scfg, $volname, $name);
    return $name;
}

sub clone_image ($class, $scfg, $storeid, $volname, $vmid, $snapshot = undef, @) {
    my $name = new_disk_name($class, $storeid, $scfg, $vmid);
    my @clone = ('image', 'clone', image($scfg, $volname, $snapshot), image($scfg, $name));
    ashlar($storeid, [@clone, length($snapshot) ? () : '--template']);
    return $name;
}

# Returns the IDs of the VMs that use a socket, and undef for any other process. A VM can use a disk
# that is named after another VM.
my sub users ($storeid, $socket) {
    my @attachments = grep { $_->{socket} eq $socket } ashlar($storeid, ['image', 'attachments'])->@*;
    return map {
        my $line = '';
        if (open(my $file, '<', "/proc/$_->{pid}/cmdline")) { $line = join('', <$file>) }
        $line =~ m{\0-pidfile\0[^\0]*/([0-9]+)\.pid\0} ? "$1" : undef;
    } map { $_->{clients}->@* } @attachments;
}

# Returns the name of a guest's block node for a socket, if that node waits for a restarted server.
# Before machine version 10.0, Proxmox VE gives QEMU only path(), which cannot set reconnect-delay.
# QEMU then generates a name that begins with "#".
my sub reconnecting_node ($vmid, $socket) {
    my $nodes = PVE::QemuServer::Monitor::mon_cmd($vmid, 'query-named-block-nodes');
    my $node = first { $_->{drv} eq 'nbd' && index($_->{file}, $socket) >= 0 } @$nodes;
    return $node && $node->{'node-name'} =~ /\A($NAME)\z/ ? $1 : undef;
}

sub volume_resize ($class, $scfg, $storeid, $volname, $bytes, $running = 0, $snapshot = undef, @) {
    die "cannot resize snapshot '$snapshot': snapshots are read-only\n" if length($snapshot);
    my $image = image($scfg, $volname);
    my $resize = ['image', 'resize', $image, whole_kibibytes($bytes)];
    if (!$running) {
        ashlar($storeid, $resize);
        return undef;
    }

    require PVE::QemuServer::Monitor;
    my $socket = socket_path($storeid, $image);
    my %nodes;
    for my $vmid (users($storeid, $socket)) {
        die "cannot resize '$storeid:$volname' while another task uses it: wait for that task\n"
            if !$vmid;
        $nodes{$vmid} = reconnecting_node($vmid, $socket)
            // die "cannot resize '$storeid:$volname' while VM $vmid runs, unless it uses the disk"
            . " with machine version 10.0 or later: shut the VM down first\n";
    }
    die "cannot resize '$storeid:$volname': the running VM does not use it yet: shut the VM down first\n"
        if !%nodes;
    ashlar($storeid, $resize);
    # Proxmox VE sends block_resize next. QEMU learns the size of an NBD disk only when it
    # connects, and it reconnects only for a request.
    attachment('reattach', $storeid, $image);
    PVE::QemuServer::Monitor::mon_cmd(
        $_, 'human-monitor-command',
        'command-line' => qq(qemu-io $nodes{$_} "read -q 0 512"),
        timeout => $COMMAND_TIMEOUT,
    ) for keys %nodes;
    return undef;
}

# Snapshots

sub volume_qemu_snapshot_method (@) { return 'storage' }

sub volume_snapshot ($class, $scfg, $storeid, $volname, $snapshot, @) {
    ashlar($storeid, ['image', 'snapshot', 'create', image($scfg, $volname, $snapshot)]);
    return undef;
}

# Proxmox VE asks this for all disks before it stops the guest and rolls back the first disk.
sub volume_rollback_is_possible ($class, $scfg, $storeid, $volname, $snapshot, @) {
    my $snapshots = ashlar($storeid, ['image', 'snapshot', 'list', image($scfg, $volname)]);
    return 1 if any { $_->{name} eq $snapshot } @$snapshots;
    die "cannot roll back '$storeid:$volname': it has no snapshot '$snapshot'\n";
}

sub volume_snapshot_rollback ($class, $scfg, $storeid, $volname, $snapshot, @) {
    my $image = image($scfg, $volname, $snapshot);
    attachment('detach', $storeid, image($scfg, $volname));
    ashlar($storeid, ['image', 'snapshot', 'rollback', $image, '--force']);
    return undef;
}

sub volume_snapshot_delete ($class, $scfg, $storeid, $volname, $snapshot, @) {
    my $image = image($scfg, $volname, $snapshot);
    attachment('detach', $storeid, $image);
    ashlar($storeid, ['image', 'snapshot', 'delete', $image, '--force'], tolerate => 'does not exist');
    return undef;
}

# Offline migration between storages. A raw+size stream is the size, followed by all bytes of the disk.

sub volume_import_formats ($class, $scfg, $storeid, $volname, $snapshot = undef, $base = undef, $with_snapshots = 0, @) {
    return $with_snapshots || defined($base) ? () : ('raw+size');
}

sub volume_export_formats ($class, @arguments) { return $class->volume_import_formats(@arguments) }

my sub check_stream ($verb, $volid, $format, $base, $with_snapshots) {
    die "cannot $verb '$volid': use the format raw+size, without snapshots\n"
        if $format ne 'raw+size' || defined($base) || $with_snapshots;
    return;
}

sub volume_export ($class, $scfg, $storeid, $stream, $volname, $format, $snapshot = undef, $base = undef, $with_snapshots = 0, @) {
    check_stream('export', "$storeid:$volname", $format, $base, $with_snapshots);
    my $source = { size => scalar($class->volume_size_info($scfg, $storeid, $volname)) };
    if (length($snapshot)) {
        my $snapshots = ashlar($storeid, ['image', 'snapshot', 'list', image($scfg, $volname)]);
        $source = first { $_->{name} eq $snapshot } @$snapshots;
    }
    $class->activate_volume($storeid, $scfg, $volname, $snapshot); # fails for a missing snapshot
    PVE::Storage::Plugin::write_common_header($stream, byte_count($source->{size}));
    my $uri = $class->path($scfg, $volname, $storeid, $snapshot);
    # nbdcopy would treat a file as the whole destination, and overwrite the header.
    my $copied = eval {
        PVE::Tools::run_command([['nbdcopy', $uri, '-'], ['cat']], output => '>&' . fileno($stream));
        1;
    };
    my $error = $@;
    $class->deactivate_volume($storeid, $scfg, $volname, $snapshot);
    die "cannot export '$storeid:$volname': $error" if !$copied;
    return;
}

sub volume_import ($class, $scfg, $storeid, $stream, $volname, $format, $snapshot = undef, $base = undef, $with_snapshots = 0, $may_rename = 0, @) {
    check_stream('import', "$storeid:$volname", $format, $base, $with_snapshots);
    my (undef, $name, $vmid) = $class->parse_volname($volname);
    if ($may_rename && any { $_->{name} eq $name } images($storeid, $scfg)) {
        my ($prefix) = $name =~ $DISK;
        $name = new_disk_name($class, $storeid, $scfg, $vmid) =~ s/\Avm/$prefix/r;
    }
    my $size = byte_count(scalar(PVE::Storage::Plugin::read_common_header($stream)));
    my @import = ('image', 'import', '-', image($scfg, $name), '--format', 'raw', '--size', $size);
    ashlar($storeid, \@import, input => $stream);
    return "$storeid:$name";
}

# Access by QEMU

# Both hosts of a migration activate the disk. The image moves at the first write of the
# destination, which Proxmox VE starts with -incoming.
sub activate_volume ($class, $storeid, $scfg, $volname, $snapshot = undef, @) {
    attachment('attach', $storeid, image($scfg, $volname, $snapshot), wait => 1);
    return 1;
}

# Proxmox VE does not count activations, so another task may still use the disk.
sub deactivate_volume ($class, $storeid, $scfg, $volname, $snapshot = undef, @) {
    attachment('detach', $storeid, image($scfg, $volname, $snapshot), tolerate => 'busy');
    return 1;
}

# Proxmox VE also asks for the paths of disks that are inactive or do not exist yet.
sub path ($class, $scfg, $volname, $storeid, $snapshot = undef, @) {
    my ($content, undef, $vmid) = $class->parse_volname($volname);
    my $uri = 'nbd+unix:///?socket=' . socket_path($storeid, image($scfg, $volname, $snapshot));
    return wantarray ? ($uri, $vmid, $content) : $uri;
}

sub qemu_blockdev_options ($class, $scfg, $storeid, $volname, $machine = undef, $options = {}, @) {
    my $image = image($scfg, $volname, $options->{'snapshot-name'});
    return {
        driver => 'nbd',
        server => { type => 'unix', path => socket_path($storeid, $image) },
        'reconnect-delay' => $RECONNECT_DELAY,
    };
}

# swtpm needs a file or a block device.
sub map_volume ($class, $storeid, $scfg, $volname, @) {
    my (undef, undef, $vmid) = $class->parse_volname($volname);
    die "cannot use '$storeid:$volname' as a local device. If it holds TPM state, move it to a"
        . " directory storage: qm disk move $vmid tpmstate0 STORAGE --delete 1\n";
}

1;
