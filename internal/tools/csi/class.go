package csi

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"

	spec "github.com/container-storage-interface/spec/lib/go/csi"
	"google.golang.org/grpc/codes"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/config"
)

// class holds the parameters of a storage class.
type class struct {
	kind      string
	container string // the pool or the Ashlar volume

	blockSize uint32 // 0 is the default, or the block size of a clone's source
	limits    admin.IOLimits

	uid, gid uint64
	mode     fs.FileMode
}

var classParameters = map[string][]string{
	kindBlock:  {"kind", "pool", "blockSize", "iops", "bandwidth"},
	kindShared: {"kind", "volume", "export", "uid", "gid", "mode"},
}

// ownParameters lists the names of parameters, without those that the sidecars add.
func ownParameters(parameters map[string]string) []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(parameters)), func(name string) bool { return strings.HasPrefix(name, "csi.storage.k8s.io/") })
}

func parseClass(parameters map[string]string) (class, error) {
	c := class{kind: parameters["kind"], container: "default", mode: 0o777}
	known := classParameters[c.kind]
	if known == nil {
		return c, invalidf(`the storage class parameter "kind" must be block or shared, but it is %q`, c.kind)
	}
	if parameters["gid"] != "" {
		c.mode = fs.ModeSetgid | 0o770
	}
	for _, name := range ownParameters(parameters) {
		if !slices.Contains(known, name) {
			return c, invalidf("unknown storage class parameter %q: a %s class accepts %s", name, c.kind, strings.Join(known, ", "))
		}
		if err := c.set(name, parameters[name]); err != nil {
			return c, invalidf("invalid value %q for the storage class parameter %q: %v", parameters[name], name, err)
		}
	}
	if c.kind == kindShared && parameters["volume"] == "" {
		return c, invalidf(`a shared storage class needs the parameter "volume", which names an Ashlar volume`)
	}
	return c, nil
}

func (c *class) set(name, value string) (err error) {
	switch name {
	case "pool", "volume":
		if c.container = value; !validName.MatchString(value) {
			return errors.New("expected a name of letters, digits, '.', '_' and '-'")
		}
	case "blockSize":
		if c.blockSize = map[string]uint32{"512": 512, "4096": 4096}[value]; c.blockSize == 0 {
			return errors.New("expected 512 or 4096")
		}
	case "iops":
		c.limits.IOPS, err = parseNumber(value)
	case "bandwidth":
		c.limits.Bandwidth, err = config.ParseSize(value)
	case "export": // it has no effect, but Kubernetes cannot remove it from a class
	case "uid":
		c.uid, err = parseNumber(value)
	case "gid":
		c.gid, err = parseNumber(value)
	case "mode":
		c.mode, err = parseMode(value)
	}
	return cmp.Or(err, c.limits.Check())
}

func parseNumber(s string) (uint64, error) {
	n, err := strconv.ParseUint(s, 10, 31)
	if err != nil {
		return 0, fmt.Errorf("expected a number from 0 to %d", math.MaxInt32)
	}
	return n, nil
}

func parseMode(s string) (fs.FileMode, error) {
	n, err := strconv.ParseUint(s, 8, 11)
	if err != nil {
		return 0, errors.New("expected an octal mode up to 3777, such as 2770")
	}
	mode := fs.FileMode(n).Perm()
	if n&0o2000 != 0 {
		mode |= fs.ModeSetgid
	}
	if n&0o1000 != 0 {
		mode |= fs.ModeSticky
	}
	return mode, nil
}

// checkCapabilities refuses the ways of using a volume that its kind does not support.
func checkCapabilities(kind string, all ...*spec.VolumeCapability) error {
	for _, c := range all {
		mode, fsType := c.GetAccessMode().GetMode(), c.GetMount().GetFsType()
		_, known := fileSystems[cmp.Or(fsType, defaultFileSystem)]
		switch {
		case c.GetAccessType() == nil || mode == spec.VolumeCapability_AccessMode_UNKNOWN:
			return invalidf("a volume capability needs an access_type and an access_mode")
		case kind == kindShared && c.GetBlock() != nil:
			return invalidf("a shared volume cannot have volumeMode Block; use a storage class of kind block")
		case kind == kindShared && fsType != "" && fsType != "nfs":
			return invalidf("a shared volume cannot have the fstype %q; remove csi.storage.k8s.io/fstype from the storage class", fsType)
		case kind == kindBlock && !strings.HasPrefix(mode.String(), "SINGLE_NODE_"):
			return invalidf("a block volume cannot have the access mode %s; use ReadWriteOnce, or a storage class of kind shared", mode)
		case kind == kindBlock && !known:
			return invalidf("a block volume cannot have the fstype %q; use ext4 or xfs", fsType)
		}
	}
	return nil
}

// onlyReads reports whether an access mode forbids writes.
func onlyReads(c *spec.VolumeCapability) bool {
	return strings.HasSuffix(c.GetAccessMode().GetMode().String(), "_READER_ONLY")
}

const (
	defaultSize = 1 << 30
	// sizeUnit is a multiple of both block sizes.
	sizeUnit = 4096
)

// chooseSize returns the smallest size in a range that is not below least.
func chooseSize(kind string, r *spec.CapacityRange, least int64) (int64, error) {
	required, limit := r.GetRequiredBytes(), cmp.Or(r.GetLimitBytes(), math.MaxInt64)
	if required < 0 || limit < required {
		return 0, invalidf("invalid capacity_range from %d to %d bytes", required, limit)
	}
	size := max(required, least)
	if kind == kindBlock {
		if limit = min(limit, ashlar.ImageSizeMax); size <= limit {
			size = (size + sizeUnit - 1) / sizeUnit * sizeUnit
		}
	}
	if size > limit {
		return 0, errorf(codes.OutOfRange, "cannot meet the capacity_range: the volume needs %d bytes, but the limit is %d", size, limit)
	}
	return size, nil
}

// leastSize returns the lower bound for the size of a new, empty volume.
func leastSize(kind string, r *spec.CreateVolumeRequest) int64 {
	least := int64(1)
	if r.CapacityRange.GetRequiredBytes() == 0 {
		least = max(least, min(defaultSize, cmp.Or(r.CapacityRange.GetLimitBytes(), defaultSize)/sizeUnit*sizeUnit))
	}
	for _, c := range r.VolumeCapabilities {
		if m := c.GetMount(); m != nil && kind == kindBlock {
			least = max(least, fileSystems[cmp.Or(m.FsType, defaultFileSystem)].sizeMin)
		}
	}
	return least
}
