package cli

import (
	"fmt"
	"regexp"
	"strings"

	"github.com/ashlarfs/ashlar/internal/config"
	"github.com/ashlarfs/ashlar/internal/tools/mount"
	"github.com/ashlarfs/ashlar/internal/volume/fusefs"
)

// helpEntry is a term with its description in Markdown. Lists of entries appear both in the help and in
// docs/reference.
type helpEntry struct{ term, doc string }

// mountOptions documents the options of `mount -o`.
var mountOptions = []helpEntry{
	{"ro, rw", "Mount the volume read-only, or read-write (default)."},
	{"hard, soft", "With `hard` (default), requests wait indefinitely while the cluster is unreachable. With `soft`, they fail after `timeout`, unless they wait for a lock."},
	{"timeout=SECONDS", fmt.Sprintf("The time after which a request fails on a soft mount. The default is %v seconds.", mount.DefaultTimeout.Seconds())},
	{"attr_timeout=SECONDS, entry_timeout=SECONDS", fmt.Sprintf("The longest time for which the kernel caches file attributes and directory entries. The default is %v seconds. ", fusefs.DefaultTimeout.Seconds()) +
		"Leases keep these caches consistent between clients, so you do not need to change the values."},
	{"allow_other, noallow_other", "Allow all users to access the mount (default), or only the user who mounted it."},
	{"fsname=TEXT", "The name that `df` shows for the mount. The default is CLUSTER:VOLUME."},
	{"log=FILE", "Write the log to FILE instead of the system log."},
	{"spool=DIR", "Keep closed files and metadata changes in DIR until the cluster has them, so that they survive the death of the mount's process. " +
		"The default is `/run/ashlar-spool` for root, and `/dev/shm/ashlar-spool-UID` for other users. In a container, name a directory that outlives the container."},
	{"foreground", "Stay in the foreground and log to standard error."},
	{"pprof=ADDRESS", "Serve Go profiling data on a loopback address."},
	{"relatime, noatime, strictatime, nodiratime", "Choose which reads update the access time. With `relatime` (default), the first read after a change updates it, and so does one read per day. " +
		"With `noatime`, no read updates it. With `strictatime`, every uncached read does. With `nodiratime`, reads of directories do not."},
	{"sync, dirsync", "Make each change to directory entries or attributes durable before the call returns. By default, such a change is durable 50 ms later, or after an `fsync`. " +
		"`sync` also makes each write durable."},
	{"closesync", "Make the data written to a file durable before `close` returns."},
	{"namesync", "Make each change to directory entries or attributes durable before the call returns, like `dirsync`. " +
		"Together with `closesync`, there is one exception, which speeds up copying: if a program creates a file and sets its attributes, such as the mode, those become durable only when it closes the file."},
	{"allow_suid, allow_dev", "`allow_suid` makes setuid bits and file capabilities work, and `allow_dev` makes device files work. Use them only if you trust everyone who can write to the volume. " +
		"`ashlar mount` also accepts `suid` and `dev`, but mount(8) drops those."},
	{"nodev, nosuid, noexec, nosymfollow", "`nodev` blocks device files, and `nosuid` ignores setuid bits and file capabilities. Both are the default. `noexec` prevents running programs. `nosymfollow` prevents following symbolic links. " +
		"Unless root mounts the volume, `nodev` and `nosuid` always apply, and `nosymfollow` and `nodiratime` are ignored."},
	{"ino32", "Show only inode numbers that fit into 32 bits, for 32-bit programs that were built without large file support. Two files can then show the same number."},
	{"denylinks=FILE", "Deny access to symbolic links whose names match a line of FILE. FILE is an absolute path, and contains one shell pattern per line. " +
		"You can edit it while the volume is mounted. The names of the entries in the directory FILE.d, if it exists, are denied too. SMB gateways use this option."},
	{"quotamove", "Let `rename` move a directory tree or a file with hard links from one quota to another, instead of failing with `EXDEV`. " +
		"A tree with more than 4,096 entries can exceed the destination's quota. `RENAME_EXCHANGE` still fails. SMB gateways use this option."},
	{"keepstreams", "Keep the alternate data streams of a file in the trash when Samba deletes the file. " +
		"Samba removes them first, so the mount sets them again if the same thread deletes the file within 10 seconds. SMB gateways use this option."},
	{"nofail", "Report success even if the cluster is unreachable or the volume does not exist."},
	{"remount", "As root, change these options of a mount: `ro`, `rw`, the access time options, `allow_suid`, `allow_dev`, `nodev`, `nosuid`, `noexec` and `nosymfollow`. " +
		"A remount fails if it adds `sync`, `dirsync`, `closesync` or `namesync`. To change these or any other option, unmount the volume and mount it again."},
}

// ignoredMountOptions follows the list of mount options.
const ignoredMountOptions = "Other options of mount(8) and ext4(5) are accepted. Except for SELinux contexts and the opposites of the options above, Ashlar ignores them. Examples are " +
	"`defaults`, `x-systemd.automount`, `acl`, `discard` and `data=ordered`. In mount(8), `user` still implies `noexec,nosuid,nodev`."

var codeSpanRE = regexp.MustCompile("`[^`]*`")

// plainText converts a paragraph of Markdown for a terminal. It indents and wraps each line.
func plainText(markdown, indent string) string {
	plain := codeSpanRE.ReplaceAllStringFunc(markdown, func(span string) string {
		if strings.Contains(span, " ") {
			return strings.ReplaceAll(span, "`", `"`)
		}
		return strings.Trim(span, "`")
	})
	return wrap(plain, indent)
}

// helpList formats a titled list for a help page.
func helpList(title string, entries []helpEntry) string {
	var b strings.Builder
	b.WriteString(title + "\n\n")
	for _, e := range entries {
		b.WriteString("  " + e.term + "\n" + plainText(e.doc, "      "))
	}
	return b.String() + "\n"
}

// mountOptionsHelp is the part of `mount --help` that lists the options.
func mountOptionsHelp() string {
	return helpList("Options for -o, separated by commas:", mountOptions) + plainText(ignoredMountOptions, "") + "\n"
}

// settingsHelp is the part of `serve --help` that lists the keys of ashlar.toml.
func settingsHelp() string {
	var entries []helpEntry
	for _, s := range config.NodeSettings {
		def := " Required."
		if s.Default != "" {
			def = " Default: " + s.Default + "."
		}
		entries = append(entries, helpEntry{s.Key + " (" + s.Type + ")", s.Doc + def})
	}
	return helpList("Settings (timing.lease means the key lease in the section [timing]):", entries)
}
