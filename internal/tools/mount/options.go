package mount

import (
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/ashlarfs/ashlar/internal/config"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
	"github.com/ashlarfs/ashlar/internal/volume/fusefs"
)

// The defaults of Options.Timeout and Options.ConnectTimeout.
const (
	DefaultTimeout        = 30 * time.Second
	DefaultConnectTimeout = 60 * time.Second
)

// Options describes a mount.
type Options struct {
	Device  string // CLUSTER:VOLUME
	Cluster string // used if Device names no cluster; empty for the default cluster
	Dir     string
	// List holds comma-separated mount(8) options. They override the fields below.
	List []string

	Foreground     bool
	ReadOnly       bool
	Soft           bool          // fail requests after Timeout
	Timeout        time.Duration // of a request on a soft mount
	ConnectTimeout time.Duration // for reaching the cluster
	Pprof          string        // loopback address of a profiling endpoint
	LogFile        string
	Fake           bool // check the options, but do not mount
	Sloppy         bool // ignore unknown options

	Stderr  io.Writer // receives the log in the foreground
	Mounted func()    // is called in the foreground when the mount responds

	// Set by Prepare from List.
	remount   bool
	noFail    bool
	syncNames bool
	spoolDir  string
	fuse      fusefs.Options
}

// Prepare makes Dir absolute, applies List and checks the mount point.
func (o *Options) Prepare() (err error) {
	if o.Dir, err = filepath.Abs(o.Dir); err != nil {
		return err
	}
	if err := o.parseList(); err != nil || o.remount {
		return err
	}
	return fusefs.Mountable(o.Dir)
}

// NoFail reports whether a missing or unreachable cluster or volume should count as success.
func (o *Options) NoFail() bool { return o.noFail && !o.remount }

// SplitDevice splits CLUSTER:VOLUME. The cluster may be empty.
func SplitDevice(s string) (cluster, volume string, err error) {
	k := strings.LastIndexByte(s, ':')
	cluster, volume = s[:max(k, 0)], s[k+1:]
	if volume == "" || strings.Contains(volume, "/") {
		return "", "", cmderr.Usagef("invalid mount source %q: expected CLUSTER:VOLUME, such as /etc/ashlar/client.toml:main", s)
	}
	return cluster, volume, nil
}

// kernelOptions are passed on to the kernel.
var kernelOptions = words(`nodev dev nosuid suid noexec exec sync async dirsync
	relatime nodiratime diratime nosymfollow symfollow`)

// withoutEffect lists the options that are accepted and ignored, because they appear in existing fstab
// files. They are those of mount(8), of FUSE as /proc/mounts shows them, and of ext4 (see ext4(5) and
// fs/ext4/super.c in Linux).
var withoutEffect = words(`
	defaults auto noauto user nouser users nousers owner noowner group nogroup _netdev
	comment uhelper helper silent loud mand nomand iversion noiversion lazytime nolazytime
	norelatime

	default_permissions user_id group_id rootmode max_read blksize subtype nonempty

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

// splitOptions splits at commas outside quotes. SELinux labels are quoted and contain commas.
func splitOptions(s string) []string {
	quoted := false
	return strings.FieldsFunc(s, func(r rune) bool {
		if r == '"' {
			quoted = !quoted
		}
		return r == ',' && !quoted
	})
}

// parseList applies List. As in mount(8), the later of two conflicting options wins.
func (o *Options) parseList() error {
	o.fuse.Source, o.fuse.Dir = o.Device, o.Dir
	o.fuse.AttrTimeout, o.fuse.EntryTimeout = fusefs.DefaultTimeout, fusefs.DefaultTimeout
	var readOnly, sync, noatime, strictatime bool
	for _, item := range splitOptions(strings.Join(o.List, ",")) {
		key, value, _ := strings.Cut(item, "=")
		var err error
		switch key {
		case "ro", "rw":
			readOnly = key == "ro"
		case "soft", "hard":
			o.Soft = key == "soft"
		case "timeout":
			o.Timeout, err = seconds(value)
		case "attr_timeout":
			o.fuse.AttrTimeout, err = seconds(value)
		case "entry_timeout":
			o.fuse.EntryTimeout, err = seconds(value)
		case "noallow_other", "allow_other":
			o.fuse.OwnerOnly = key == "noallow_other"
		case "denylinks":
			if o.fuse.DenyLinks = value; !filepath.IsAbs(value) {
				err = errors.New("expected the absolute path of a file")
			}
		case "spool":
			if o.spoolDir = value; !filepath.IsAbs(value) {
				err = errors.New("expected the absolute path of a directory")
			}
		case "allow_suid", "allow_dev": // mount(8) does not pass suid and dev to its helpers
			o.fuse.Extra = append(o.fuse.Extra, strings.TrimPrefix(key, "allow_"))
		case "ino32":
			o.fuse.Ino32 = true
		case "quotamove":
			o.fuse.QuotaMove = true
		case "keepstreams":
			o.fuse.KeepStreams = true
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
			o.LogFile = value
		case "pprof":
			o.Pprof = value
		case "foreground":
			o.Foreground = true
		case "remount":
			o.remount = true
		case "nofail":
			o.noFail = true
		case "context", "fscontext", "defcontext", "rootcontext": // mount(8) drops these without SELinux
			o.fuse.Extra = append(o.fuse.Extra, item)
		default:
			switch {
			case key == "sync", key == "async":
				sync = key == "sync"
				fallthrough
			case kernelOptions[key]:
				o.fuse.Extra = append(o.fuse.Extra, key)
			case withoutEffect[key] || o.Sloppy || strings.HasPrefix(key, "x-") || strings.HasPrefix(key, "X-"):
			default:
				return cmderr.Usagef("unknown mount option %q; see `ashlar mount --help`", item)
			}
		}
		if err != nil {
			return cmderr.Usagef("invalid mount option %s: %v", item, err)
		}
	}
	o.fuse.ReadOnly = o.ReadOnly || readOnly
	o.syncNames = sync || slices.Contains(o.fuse.Extra, "dirsync")
	switch {
	case strictatime:
		o.fuse.AccessTimes = fusefs.Strictatime
	case noatime:
		o.fuse.AccessTimes = fusefs.Noatime
	}
	if o.Soft {
		if o.Timeout <= 0 {
			return cmderr.Usagef("a soft mount needs a timeout greater than 0")
		}
		o.fuse.Timeout = o.Timeout
	}
	return nil
}

// seconds parses "10", "0.5" or "200ms".
func seconds(s string) (time.Duration, error) {
	d, err := config.ParseDuration(s)
	if err != nil {
		d, err = time.ParseDuration(s + "s")
	}
	if err != nil || d < 0 {
		return 0, fmt.Errorf("expected a number of seconds, such as 10 or 0.5")
	}
	return d, nil
}
