package tgtadm

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/ashlarfs/ashlar/admin"
)

func (j *job) unit(ctx context.Context) error {
	switch j.op {
	case "new":
		return j.newUnit(ctx)
	case "stat":
		return j.statistics(ctx)
	}
	return j.onTarget(ctx, func(_ *admin.Targets, t *admin.Target) error {
		if j.lun > admin.LUNMax || t.LUN(uint8(j.lun)) == nil {
			return refuse(noUnit)
		}
		if j.op == "delete" {
			return t.RemoveLUN(uint8(j.lun))
		}
		l := t.LUN(uint8(j.lun))
		if err := setFlags(l, j.text['f']); err != nil {
			return err
		}
		if err := setBlockSize(l, j.text['y']); err != nil {
			return err
		}
		return setUnit(l, j.text['P'])
	})
}

// stores are the backing stores of tgt that mean an image here.
var stores = map[string]bool{"": true, "rdwr": true, "aio": true, "rbd": true}

func (j *job) newUnit(ctx context.Context) error {
	if j.lun > admin.LUNMax {
		return invalid("LUN %d is out of range: the highest LUN is %d", j.lun, admin.LUNMax)
	}
	l := admin.LUN{Number: uint8(j.lun), Source: j.text['b']}
	switch j.text['Y'] {
	case "", "disk":
	default:
		return invalid("unsupported device type %q: only disk is supported", j.text['Y'])
	}
	if !stores[j.text['E']] {
		return invalid("unsupported --bstype %s: the backing store must be an image or a file in a volume", j.text['E'])
	}
	if j.text['S'] != "" {
		return invalid("--bsopts %s is not supported: images and files in volumes take no options", j.text['S'])
	}
	l.Removable = l.Source == ""
	if err := errors.Join(setFlags(&l, j.text['f']), setBlockSize(&l, j.text['y'])); err != nil {
		return err
	}
	return j.onTarget(ctx, func(_ *admin.Targets, t *admin.Target) error {
		if l.Number == 0 || t.LUN(l.Number) != nil { // tgt's controller is LUN 0
			return refuse(unitExists)
		}
		if l.Source != "" {
			if _, err := j.c.Medium(ctx, l.Source); err != nil {
				return err
			}
		}
		return t.AddLUN(l)
	})
}

// setFlags takes --bsoflags. Nothing is cached between a logical unit and the
// disks, so that direct is always so; sync makes each write durable before it is
// answered.
func setFlags(l *admin.LUN, flags string) error {
	if flags == "" {
		return nil
	}
	for f := range strings.SplitSeq(flags, ":") {
		if f != "sync" && f != "direct" {
			return invalid("the backing store flags must be sync, direct or sync:direct, not %q", flags)
		}
	}
	set(l, paramFlags, flags)
	l.WriteThrough = strings.Contains(flags, "sync")
	return nil
}

// setBlockSize takes --blocksize. What can be none is passed over, as by tgt.
func setBlockSize(l *admin.LUN, s string) error {
	n, err := strconv.ParseUint(s, 0, 32)
	if err != nil || n < 512 || n&(n-1) != 0 {
		return nil
	}
	if n != 512 && n != 4096 {
		return invalid("the block size must be 512 or 4096 bytes, not %d", n)
	}
	l.BlockSize = uint32(n)
	return nil
}

// paramFlags is where --bsoflags is kept, to be shown again.
const paramFlags = "bsoflags"

func set(l *admin.LUN, key, value string) {
	l.Parameters = maps.Clone(l.Parameters)
	if l.Parameters == nil {
		l.Parameters = map[string]string{}
	}
	l.Parameters[key] = value
}

// SetParam changes a parameter of a logical unit, KEY=VALUE by tgt's name for it.
func SetParam(l *admin.LUN, param string) error { return setUnit(l, param) }

// setUnit changes what --params names: k=v[,k=v...].
func setUnit(l *admin.LUN, params string) error {
	for p := range strings.SplitSeq(params, ",") {
		if p = strings.TrimSpace(p); p == "" {
			continue
		}
		k, v, ok := strings.Cut(p, "=")
		if !ok {
			return invalid("expected key=value, not %q", p)
		}
		if err := setParam(l, k, v); err != nil {
			return err
		}
	}
	return nil
}

func setParam(l *admin.LUN, key, value string) error {
	texts := map[string]*string{
		"vendor_id": &l.Vendor, "product_id": &l.Product, "product_rev": &l.Revision, "scsi_sn": &l.Serial, "scsi_id": &l.SCSIID,
		"naa": &l.NAA, // tgt has none
	}
	flags := map[string]*bool{"removable": &l.Removable, "readonly": &l.ReadOnly}
	switch to := texts[key]; {
	case to != nil:
		*to = value
		l.Shorten() // as tgt does
	case flags[key] != nil:
		return setBool(flags[key], key, value)
	case key == "online":
		online := !l.Offline
		err := setBool(&online, key, value)
		l.Offline = !online
		return err
	case key == "path":
		if !l.Removable {
			return invalid("cannot change the path: the logical unit is not removable")
		}
		l.Source = value
	case key == "thin_provisioning" || key == "rotation_rate" || key == "sense_format" || slices.Contains(numbers, key):
		number, _, _ := strings.Cut(value, " ") // as tgt reads it: people part parameters with blanks
		if _, err := strconv.ParseUint(number, 0, 32); err != nil {
			return invalid("%s must be a number, not %q", key, value)
		}
		set(l, key, number)
	case key == "mode_page":
		return setModePage(l, value)
	default:
		return invalid("unknown logical unit parameter %q", key)
	}
	return nil
}

// numbers are parameters on blocks that tgt takes as they are.
var numbers = []string{"lbppbe", "la_lba", "optimal_xfer_gran", "optimal_xfer_len"}

func setBool(to *bool, key, value string) error {
	b, err := parseSwitch(value)
	if err != nil {
		return invalid("%s must be 0 or 1, not %q", key, value)
	}
	*to = b
	return nil
}

// parseSwitch reads what is on or off, in all words that people write for it.
func parseSwitch(s string) (on bool, err error) {
	switch strings.ToLower(s) {
	case "on", "yes", "true", "1":
		return true, nil
	case "off", "no", "false", "0":
		return false, nil
	}
	return false, fmt.Errorf("must be on or off, not %q", s)
}

// named says of what an error is.
func named(what string, err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("%s %w", what, err)
}

// The caching mode page (SBC-3 §6.5.5), where bit 2 of its first byte is WCE.
const (
	cachingPage = 8
	cachingWCE  = 1 << 2
)

// setModePage takes a whole mode page, in the place of one there was.
func setModePage(l *admin.LUN, value string) error {
	page, subpage, data, err := admin.ParseModePage(value)
	if err != nil {
		return err
	}
	if page == cachingPage && subpage == 0 { // it says what is so
		l.WriteThrough = data[0]&cachingWCE == 0
		return nil
	}
	l.ModePages = slices.DeleteFunc(slices.Clone(l.ModePages), func(old string) bool {
		p, s, _, err := admin.ParseModePage(old)
		return err != nil || p == page && s == subpage
	})
	l.ModePages = append(l.ModePages, value)
	return nil
}
