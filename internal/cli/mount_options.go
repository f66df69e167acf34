package cli

import (
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/ashlarfs/ashlar/internal/volume/fusefs"
)

// kernelOptions are passed on to the kernel.
var kernelOptions = words(`nodev dev nosuid suid noexec exec sync async dirsync
	relatime nodiratime diratime nosymfollow symfollow`)

// withoutEffect are options that hosts have in fstab and that mean nothing here, or
// what is so anyway. Those of ext4 are its parameters in fs/ext4/super.c of Linux, and
// ext4(5); a line that is copied from /proc/mounts has those of FUSE.
var withoutEffect = words(`
	defaults auto noauto user nouser users nousers owner noowner group nogroup _netdev
	comment uhelper helper silent loud mand nomand iversion noiversion lazytime nolazytime
	norelatime
	hard

	allow_other default_permissions user_id group_id rootmode max_read blksize subtype nonempty

	abort acl noacl auto_da_alloc noauto_da_alloc barrier nobarrier bh nobh block_validity
	noblock_validity bsddf minixdf bsdgroups grpid nogrpid sysvgroups check nocheck commit
	data data_err dax debug debug_want_extra_isize delalloc nodelalloc dioread_lock
	dioread_nolock nodioread_nolock discard nodiscard errors i_version init_itable
	noinit_itable inlinecrypt inode_readahead_blks journal journal_async_commit
	journal_checksum nojournal_checksum journal_dev journal_ioprio journal_path jqfmt
	grpjquota usrjquota offgrpjquota offusrjquota grpquota usrquota prjquota quota noquota
	max_batch_time min_batch_time max_dir_size_kb mb_optimize_scan mblk_io_submit
	nomblk_io_submit no_mbcache nombcache noload norecovery nouid32 oldalloc orlov
	prefetch_block_bitmaps no_prefetch_block_bitmaps resgid resuid reservation
	noreservation sb stripe user_xattr nouser_xattr warn_on_error nowarn_on_error`)

func words(s string) map[string]bool {
	out := map[string]bool{}
	for w := range strings.FieldsSeq(s) {
		out[w] = true
	}
	return out
}

// splitOptions splits options at commas, but not within quotes, which labels of SELinux
// are in.
func splitOptions(s string) []string {
	quoted := false
	return strings.FieldsFunc(s, func(r rune) bool {
		if r == '"' {
			quoted = !quoted
		}
		return r == ',' && !quoted
	})
}

// finish applies -o. As in mount(8), of two options that exclude each other the later
// one holds.
func (o *mountOptions) finish() error {
	o.fuse.Source, o.fuse.Dir = o.device, o.dir
	o.fuse.AttrTimeout, o.fuse.EntryTimeout = fusefs.DefaultTimeout, fusefs.DefaultTimeout
	var readOnly, sync, noatime, strictatime bool
	for _, item := range splitOptions(strings.Join(o.list, ",")) {
		key, value, _ := strings.Cut(item, "=")
		var err error
		switch key {
		case "ro", "rw":
			readOnly = key == "ro"
		case "soft":
			o.soft = true
		case "timeout":
			o.timeout, err = seconds(value)
		case "attr_timeout":
			o.fuse.AttrTimeout, err = seconds(value)
		case "entry_timeout":
			o.fuse.EntryTimeout, err = seconds(value)
		case "noallow_other":
			o.fuse.OwnerOnly = true
		case "denylinks":
			if o.fuse.DenyLinks = value; !filepath.IsAbs(value) {
				err = errors.New("want the absolute path of a file")
			}
		case "closesync":
			o.fuse.CloseSync = true
		case "namesync":
			o.fuse.NameSync = true
		case "noatime":
			noatime = true
		case "atime":
			noatime = false
			o.fuse.Extra = append(o.fuse.Extra, "relatime") // a remount would keep noatime
		case "strictatime", "nostrictatime":
			strictatime = key == "strictatime"
		case "fsname":
			o.fuse.Source = value
		case "log":
			o.log = value
		case "pprof":
			o.pprof = value
		case "foreground":
			o.foreground = true
		case "remount":
			o.remount = true
		case "nofail":
			o.nofail = true
		case "context", "fscontext", "defcontext", "rootcontext": // mount(8) leaves them out if there is no SELinux
			o.fuse.Extra = append(o.fuse.Extra, item)
		default:
			switch {
			case key == "sync", key == "async":
				sync = key == "sync"
				fallthrough
			case kernelOptions[key]:
				o.fuse.Extra = append(o.fuse.Extra, key)
			case withoutEffect[key] || o.sloppy || strings.HasPrefix(key, "x-") || strings.HasPrefix(key, "X-"):
			default:
				return usagef("unknown mount option %q; see `ashlar mount --help`", item)
			}
		}
		if err != nil {
			return usagef("mount option %s: %v", item, err)
		}
	}
	o.fuse.ReadOnly = o.fuse.ReadOnly || readOnly
	o.syncNames = sync || slices.Contains(o.fuse.Extra, "dirsync")
	switch {
	case strictatime:
		o.fuse.AccessTimes = fusefs.Strictatime
	case noatime:
		o.fuse.AccessTimes = fusefs.Noatime
	}
	if o.soft {
		if o.timeout <= 0 {
			return usagef("a soft mount needs a time-out above 0")
		}
		o.fuse.Timeout = o.timeout
	}
	return nil
}

// seconds parses "10", "0.5" or "200ms".
func seconds(s string) (time.Duration, error) {
	d, err := time.ParseDuration(s)
	if err != nil {
		d, err = time.ParseDuration(s + "s")
	}
	if err != nil || d < 0 {
		return 0, fmt.Errorf("want seconds, such as 10 or 0.5")
	}
	return d, nil
}
