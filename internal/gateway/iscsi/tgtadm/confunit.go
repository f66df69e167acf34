package tgtadm

import (
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/ashlarfs/ashlar/admin"
)

// unitOptions are the options of a logical unit in targets.conf, and what each
// does.
var unitOptions = map[string]func(u *confUnit, value string) error{
	"lun": func(u *confUnit, v string) error {
		n, err := strconv.ParseUint(v, 0, 8)
		if err != nil {
			return fmt.Errorf("lun must be a number up to %d, not %q", admin.LUNMax, v)
		}
		u.Number, u.numbered = uint8(n), true
		return nil
	},
	"write-cache": func(u *confUnit, v string) error {
		on, err := parseSwitch(v)
		u.WriteThrough = !on
		return named("write-cache", err)
	},
	"params":     func(u *confUnit, v string) error { return setUnit(&u.LUN, v) },
	"bsoflags":   func(u *confUnit, v string) error { return setFlags(&u.LUN, v) },
	"block-size": func(u *confUnit, v string) error { return setBlockSize(&u.LUN, v) },
	"device-type": func(_ *confUnit, v string) error {
		if !strings.EqualFold(v, "disk") {
			return fmt.Errorf("unsupported device type %q: only disk is supported", v)
		}
		return nil
	},
	"bs-type": func(_ *confUnit, v string) error {
		if !stores[v] {
			return fmt.Errorf("unsupported bs-type %s: the backing store must be an image or a file in a volume", v)
		}
		return nil
	},
	"bsopts": func(*confUnit, string) error {
		return errors.New("bsopts is not supported: remove the line; backing-store POOL/IMAGE needs no options")
	},
	"allow-in-use": func(*confUnit, string) error { return nil }, // nobody else can have an image that is served

	// What tgt has not.
	"initiator-address": func(u *confUnit, v string) error {
		u.ACL.Addresses = append(u.ACL.Addresses, strings.Fields(v)...)
		return nil
	},
	"initiator-name": func(u *confUnit, v string) error {
		u.ACL.Initiators = append(u.ACL.Initiators, strings.Fields(v)...)
		return nil
	},
}

// unitParams are options that stand for a parameter of --params.
var unitParams = []string{
	"scsi_id", "scsi_sn", "vendor_id", "product_id", "product_rev", "sense_format", "removable", "online", "path", "readonly",
	"lbppbe", "la_lba", "optimal_xfer_gran", "optimal_xfer_len", "thin_provisioning", "rotation_rate", "mode_page",
	"naa", // tgt has none
}

// unitLimits are options that limit a unit, for all initiators and for each.
var unitLimits = []struct {
	name string
	of   func(*admin.IOLimits) *uint64
}{
	{"iops", func(l *admin.IOLimits) *uint64 { return &l.IOPS }},
	{"bandwidth", func(l *admin.IOLimits) *uint64 { return &l.Bandwidth }},
	{"burst-ms", func(l *admin.IOLimits) *uint64 { return &l.BurstMS }},
}

// eachInitiator begins the names of limits that hold for each initiator.
const eachInitiator = "initiator-"

func init() {
	for _, name := range unitParams {
		unitOptions[name] = func(u *confUnit, v string) error { return setParam(&u.LUN, name, v) }
	}
	for _, l := range unitLimits {
		unitOptions[l.name] = func(u *confUnit, v string) error { return setLimit(l.of(&u.Limits), l.name, v) }
		unitOptions[eachInitiator+l.name] = func(u *confUnit, v string) error {
			return setLimit(l.of(&u.PerInitiator), eachInitiator+l.name, v)
		}
	}
}

func setLimit(to *uint64, name, v string) (err error) {
	if *to, err = strconv.ParseUint(v, 10, 63); err != nil {
		return fmt.Errorf("%s must be a number, not %q", name, v)
	}
	return nil
}
