package tgtadm

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/config"
)

// Disk is a device or file that a host of tgt serves, and the image that takes its place.
type Disk struct {
	Path      string
	Image     string // POOL/IMAGE
	BlockSize uint32

	at   string
	real string // Path without symbolic links: several targets may have one disk
}

// ReadHost reads the targets.conf of the host it is called on, to move what it serves to a
// cluster: images of a pool take the place of devices and files.
func ReadHost(file string, in io.Reader, pool string) (*Config, error) {
	f, err := readHost(disk{in}, file, pool)
	f.AsTgt = true
	return f, err
}

// Disks are what has to be in images before Apply can serve them.
func (f *Config) Disks() (out []Disk) {
	for _, d := range f.disks {
		for i := range f.targets {
			if hasImage(&f.targets[i].Target, d.Image) {
				out = append(out, d)
				break
			}
		}
	}
	return out
}

// Missing returns a configuration for each target that the cluster does not have, so that each
// can be served when its disks are copied. It fails with what Apply would refuse of any: nothing
// shall be copied in vain.
func (f *Config) Missing(ctx context.Context, c Cluster) (out []*Config, err error) {
	all, err := c.Read(ctx)
	if err != nil {
		return nil, err
	}
	errs := []error{f.media(ctx, c, false)}
	for _, t := range f.targets {
		if _, err := all.Find(t.Name); err == nil {
			continue
		}
		one := *f
		one.targets, one.warnings, one.warned = []confTarget{t}, nil, 0
		out = append(out, &one)
		for _, d := range one.Disks() {
			_, err := c.Medium(ctx, d.Image)
			switch {
			case errors.Is(err, ashlar.NotExist):
			case err != nil:
				return nil, err
			case !slices.ContainsFunc(all.List, func(t *admin.Target) bool { return hasImage(t, d.Image) }):
				errs = append(errs, placed(d.at, fmt.Errorf("image %s already exists, but no target uses it: if it is a complete copy of %s, put the image's name on this line; otherwise run `ashlar image delete %s`", d.Image, d.Path, d.Image)))
			}
		}
	}
	if _, err = f.edit(all, false); err == nil { // which nobody keeps
		err = all.Check()
	}
	return out, errors.Join(append(errs, err)...)
}

func hasImage(t *admin.Target, name string) bool { return unitOf(t, &admin.LUN{Source: name}) != nil }

// image gives a unit the image that takes the place of its disk.
func (r *reader) image(t *confTarget, u *confUnit) {
	d := Disk{Path: u.disk, Image: r.pool + "/" + imageName(t.Name, u.Number), at: u.at, real: u.disk}
	if p, err := filepath.EvalSymlinks(u.disk); err == nil {
		d.real = p
	}
	if u.direct {
		dir, err := filepath.EvalSymlinks(filepath.Join("/sys/class/block", filepath.Base(d.real)))
		if _, perr := os.Stat(filepath.Join(dir, "partition")); err == nil && perr == nil {
			dir = filepath.Dir(dir)
		}
		describe(&u.LUN, dir)
	}
	d.BlockSize = cmp.Or(u.BlockSize, 512)
	for i := range r.conf.disks {
		o := &r.conf.disks[i]
		if o.real == d.real {
			o.BlockSize = min(o.BlockSize, d.BlockSize) // the unit with larger ones says so itself
			u.Source = o.Image
			return
		}
		if o.Image == d.Image {
			r.failf(u.at, "%s and %s would both be imported as image %s: copy this disk under another name with `ashlar image import`, then put that name on this line", o.Path, d.Path, d.Image)
		}
	}
	u.Source = d.Image
	r.conf.disks = append(r.conf.disks, d)
}

// imageNameMax leaves space for the suffix that an image's name has during a copy.
const imageNameMax = 63 - len(client.ImageIncoming)

// imageName is that of the image of a unit: the target's, which nobody else has, without the
// date, or only what its owner chose if that is too long.
func imageName(target string, lun uint8) string {
	name := target
	if f := strings.SplitN(name, ".", 3); len(f) == 3 && f[0] == "iqn" {
		name = f[2]
	}
	number := fmt.Sprintf("-%d", lun)
	if _, own, ok := strings.Cut(name, ":"); ok && len(name)+len(number) > imageNameMax {
		name = own
	}
	name = strings.Map(func(r rune) rune {
		if !config.ValidName("a" + string(r)) {
			return '-'
		}
		return r
	}, name)
	return strings.TrimLeft(name[max(0, len(name)+len(number)-imageNameMax):], "-._") + number
}

// describe gives a unit what a SCSI disk says of itself, by its directory in sysfs, where the
// configuration says nothing: so does tgt for a direct-store.
func describe(l *admin.LUN, dir string) {
	read := func(name string) string {
		b, err := os.ReadFile(filepath.Join(dir, name))
		if err != nil {
			return ""
		}
		return strings.TrimSpace(string(b))
	}
	if read("device/scsi_level") == "" { // another bus has other texts there
		return
	}
	serial := read("device/vpd_pg80")
	serial = strings.TrimSpace(serial[min(len(serial), vpdHeader):])
	for i, s := range []string{read("device/vendor"), read("device/model"), read("device/rev"), serial} {
		if to := inquiryTexts(l)[i]; *to == "" {
			*to = s
		}
	}
	l.Shorten()
	if n, err := strconv.ParseUint(read("queue/logical_block_size"), 10, 32); err == nil && l.BlockSize == 0 && n != 512 {
		l.BlockSize = uint32(n)
	}
}

// vpdHeader is the length of what precedes the data of a page (SPC-4 §7.8).
const vpdHeader = 4
