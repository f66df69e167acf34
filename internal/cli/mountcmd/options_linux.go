package mountcmd

import (
	"fmt"

	"github.com/ashlarfs/ashlar/internal/cli/command"
	"github.com/ashlarfs/ashlar/internal/tools/mount"
	"github.com/ashlarfs/ashlar/internal/volume/fusefs"
)

// MountOptions documents the options of `mount -o`.
var MountOptions = []command.HelpEntry{
	{Term: "ro, rw", Doc: "Mount the volume read-only, or read-write (default)."},
	{Term: "hard, soft", Doc: "With `hard` (default), requests wait indefinitely while the cluster is unreachable. With `soft`, they fail after `timeout`, unless they wait for a lock."},
	{Term: "timeout=SECONDS", Doc: fmt.Sprintf("The time after which a request fails on a soft mount. The default is %v seconds.", mount.DefaultTimeout.Seconds())},
	{Term: "attr_timeout=SECONDS, entry_timeout=SECONDS", Doc: fmt.Sprintf("The longest time for which the kernel caches file attributes and directory entries. The default is %v seconds. ", fusefs.DefaultTimeout.Seconds()) +
		"Leases keep these caches consistent between clients, so you do not need to change the values."},
	{Term: "allow_other, noallow_other", Doc: "Allow all users to access the mount (default), or only the user who mounted it."},
	{Term: "fsname=TEXT", Doc: "The name that `df` shows for the mount. The default is CLUSTER:VOLUME."},
	{Term: "log=FILE", Doc: "Write the log to FILE instead of the system log."},
	{Term: "spool=DIR", Doc: "Keep closed files and metadata changes in DIR until the cluster has them, so that they survive the death of the mount's process. " +
		"The default is `/run/ashlar-spool` for root, and `/dev/shm/ashlar-spool-UID` for other users. In a container, name a directory that outlives the container."},
	{Term: "foreground", Doc: "Stay in the foreground and log to standard error."},
	{Term: "pprof=ADDRESS", Doc: "Serve Go profiling data on a loopback address."},
	{Term: "relatime, noatime, strictatime, nodiratime", Doc: "Choose which reads update the access time. With `relatime` (default), the first read after a change updates it, and so does one read per day. " +
		"With `noatime`, no read updates it. With `strictatime`, every uncached read does. With `nodiratime`, reads of directories do not."},
	{Term: "sync, dirsync", Doc: "Make each change to directory entries or attributes durable before the call returns. By default, such a change is durable 50 ms later, or after an `fsync`. " +
		"`sync` also makes each write durable."},
	{Term: "closesync", Doc: "Make the data written to a file durable before `close` returns."},
	{Term: "namesync", Doc: "Make each change to directory entries or attributes durable before the call returns, like `dirsync`. " +
		"Together with `closesync`, there is one exception, which speeds up copying: if a program creates a file and sets its attributes, such as the mode, those become durable only when it closes the file."},
	{Term: "allow_suid, allow_dev", Doc: "`allow_suid` makes setuid bits and file capabilities work, and `allow_dev` makes device files work. Use them only if you trust everyone who can write to the volume. " +
		"`ashlar mount` also accepts `suid` and `dev`, but mount(8) drops those."},
	{Term: "nodev, nosuid, noexec, nosymfollow", Doc: "`nodev` blocks device files, and `nosuid` ignores setuid bits and file capabilities. Both are the default. `noexec` prevents running programs. `nosymfollow` prevents following symbolic links. " +
		"Unless root mounts the volume, `nodev` and `nosuid` always apply, and `nosymfollow` and `nodiratime` are ignored."},
	{Term: "ino32", Doc: "Show only inode numbers that fit into 32 bits, for 32-bit programs that were built without large file support. Two files can then show the same number."},
	{Term: "denylinks=FILE", Doc: "Deny access to symbolic links whose names match a line of FILE. FILE is an absolute path, and contains one shell pattern per line. " +
		"You can edit it while the volume is mounted. The names of the entries in the directory FILE.d, if it exists, are denied too. SMB gateways use this option."},
	{Term: "quotamove", Doc: "Let `rename` move a directory tree or a file with hard links from one quota to another, instead of failing with `EXDEV`. " +
		"A tree with more than 4,096 entries can exceed the destination's quota. `RENAME_EXCHANGE` still fails. SMB gateways use this option."},
	{Term: "keepstreams", Doc: "Keep the alternate data streams of a file in the trash when Samba deletes the file. " +
		"Samba removes them first, so the mount sets them again if the same thread deletes the file within 10 seconds. SMB gateways use this option."},
	{Term: "nofail", Doc: "Report success even if the cluster is unreachable or the volume does not exist."},
	{Term: "remount", Doc: "As root, change these options of a mount: `ro`, `rw`, the access time options, `allow_suid`, `allow_dev`, `nodev`, `nosuid`, `noexec` and `nosymfollow`. " +
		"A remount fails if it adds `sync`, `dirsync`, `closesync` or `namesync`. To change these or any other option, unmount the volume and mount it again."},
}

// IgnoredMountOptions follows the list of mount options.
const IgnoredMountOptions = "Other options of mount(8) and ext4(5) are accepted. Except for SELinux contexts and the opposites of the options above, Ashlar ignores them. Examples are " +
	"`defaults`, `x-systemd.automount`, `acl`, `discard` and `data=ordered`. In mount(8), `user` still implies `noexec,nosuid,nodev`."

// MountOptionsHelp is the part of `mount --help` that lists the options.
func MountOptionsHelp() string {
	return command.HelpList("Options for -o, separated by commas:", MountOptions) + command.PlainText(IgnoredMountOptions, "") + "\n"
}
