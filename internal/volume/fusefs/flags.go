package fusefs

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/ashlarfs/ashlar"
)

// flag is a mount option that the kernel takes as a bit (mount(2)).
type flag struct {
	bit   uintptr
	clear bool
	user  bool // fusermount(1) knows it
}

var flags = map[string]flag{
	"ro": {bit: unix.MS_RDONLY, user: true}, "rw": {bit: unix.MS_RDONLY, clear: true, user: true},
	"nosuid": {bit: unix.MS_NOSUID, user: true}, "suid": {bit: unix.MS_NOSUID, clear: true},
	"nodev": {bit: unix.MS_NODEV, user: true}, "dev": {bit: unix.MS_NODEV, clear: true},
	"noexec": {bit: unix.MS_NOEXEC, user: true}, "exec": {bit: unix.MS_NOEXEC, clear: true, user: true},
	"sync": {bit: unix.MS_SYNCHRONOUS, user: true}, "async": {bit: unix.MS_SYNCHRONOUS, clear: true, user: true},
	"dirsync":     {bit: unix.MS_DIRSYNC, user: true},
	"noatime":     {bit: unix.MS_NOATIME, user: true},
	"nodiratime":  {bit: unix.MS_NODIRATIME},
	"diratime":    {bit: unix.MS_NODIRATIME, clear: true},
	"relatime":    {bit: unix.MS_RELATIME},
	"strictatime": {bit: unix.MS_STRICTATIME},
	"nosymfollow": {bit: unix.MS_NOSYMFOLLOW}, "symfollow": {bit: unix.MS_NOSYMFOLLOW, clear: true},
}

// splitFlags splits mount options into the kernel's flags and the others. The flags
// include nosuid and nodev unless an option says otherwise, because every client of a volume can plant such files.
func splitFlags(options []string) (rest []string, bits uintptr) {
	bits = unix.MS_NOSUID | unix.MS_NODEV
	for _, o := range options {
		switch f, ok := flags[o]; {
		case !ok:
			rest = append(rest, o)
		case f.clear:
			bits &^= f.bit
		default:
			bits |= f.bit
		}
	}
	return rest, bits
}

// userOptions are those of the options that fusermount(1) takes. It mounts with
// nosuid and nodev whatever they say.
func userOptions(options []string) []string {
	return slices.DeleteFunc(slices.Clone(options), func(o string) bool {
		f, ok := flags[o]
		return ok && !f.user
	})
}

// options are all that the kernel is told when the volume is mounted or changed.
func (o *Options) options() []string {
	out := []string{"default_permissions"}
	switch o.AccessTimes {
	case Noatime:
		out = append(out, "noatime")
	case Strictatime:
		out = append(out, "strictatime")
	}
	if out = append(out, o.Extra...); o.ReadOnly {
		out = append(out, "ro")
	}
	return out
}

// Remount gives the volume that is mounted at o.Dir other options, as mount -o remount
// does: those that the kernel takes as flags. The rest hold as they were mounted.
func Remount(o Options) error {
	m, err := findMount(mountPoint(o.Dir))
	if err != nil {
		return err
	}
	if m == nil || m.fsType != fsType {
		return ashlar.E("remount", ashlar.Invalid, o.Dir, errors.New("no Ashlar volume is mounted on this directory; mount it without the remount option"))
	}
	if name := o.newDurability(); name != "" {
		return ashlar.E("remount", ashlar.Invalid, o.Dir, fmt.Errorf("a remount cannot add the option %s; unmount the volume and mount it again", name))
	}
	// mount(8) omits suid and dev, so both keep their state unless an option names them.
	kept := slices.DeleteFunc([]string{"suid", "dev"}, func(name string) bool { return slices.Contains(m.options, "no"+name) })
	_, bits := splitFlags(append(kept, o.options()...))
	switch err := unix.Mount("", o.Dir, "", unix.MS_REMOUNT|bits, ""); {
	case errors.Is(err, unix.EBUSY):
		return ashlar.E("remount", ashlar.Busy, o.Dir, errors.New("files on this mount are open for writing; `fuser -vm DIR` lists the processes"))
	case errors.Is(err, unix.EPERM) && os.Geteuid() != 0:
		return ashlar.E("remount", ashlar.NotOwner, o.Dir, errors.New("only root can remount; unmount the volume and mount it again"))
	case err != nil:
		return fmt.Errorf("cannot remount %s: %w", o.Dir, err)
	}
	return nil
}

// durabilityXattr is an attribute of the mount's root. It lists the result of durability.
const durabilityXattr = "ashlar.durability"

// durability returns the options that make changes durable earlier. They are fixed when a volume is mounted.
func (o *Options) durability() (names []string) {
	_, bits := splitFlags(o.options())
	if bits&(unix.MS_SYNCHRONOUS|unix.MS_DIRSYNC) != 0 {
		names = append(names, "sync or dirsync")
	}
	if o.CloseSync {
		names = append(names, "closesync")
	}
	if o.NameSync {
		names = append(names, "namesync")
	}
	return names
}

// newDurability returns an option of durability that the mount at o.Dir lacks, or "".
func (o *Options) newDurability() string {
	for _, name := range o.durability() {
		has := make([]byte, 256)
		if n, err := unix.Getxattr(o.Dir, durabilityXattr, has); err == nil && !strings.Contains(string(has[:n]), name) {
			return name
		}
	}
	return ""
}

// held are the options of a mount that this process acts on, as the kernel has them.
type held struct {
	times      AccessTimes
	nodiratime bool
	readOnly   bool
}

// heldOf reads the options of a line of mountinfo: of the mount, and of the file system.
func heldOf(mount, super string) *held {
	has := map[string]bool{}
	for o := range strings.SplitSeq(mount+","+super, ",") {
		has[o] = true
	}
	h := &held{times: Strictatime, nodiratime: has["nodiratime"], readOnly: has["ro"]}
	switch {
	case has["noatime"]:
		h.times = Noatime
	case has["relatime"]:
		h.times = Relatime
	}
	return h
}
