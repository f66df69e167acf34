package service

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"encoding/json"
	"errors"
	"strconv"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/gateway/iscsi/scsi"
)

// unit is a logical unit that is served, at every LUN that says the same of it.
type unit struct {
	key   string // what is said of it
	state string // what its state is kept under
	lun   admin.LUN
	image *image // nil without a medium
	scsi  *scsi.Unit
}

// keyOf is what a LUN says of its unit, whatever its number and who sees it.
func keyOf(t *admin.Target, l *admin.LUN) string {
	said := *l
	said.ACL, said.Limits, said.PerInitiator = admin.ACL{}, admin.IOLimits{}, admin.IOLimits{}
	said.Offline = l.Offline || t.Offline
	if !l.Removable { // a removable unit is that of its target and number
		said.Number = 0
	}
	b, err := json.Marshal(said)
	if err != nil {
		panic(err) // a LUN has nothing that JSON has not
	}
	if l.Removable {
		return t.Name + string(b)
	}
	return string(b)
}

// describe makes what package scsi wants to know of a unit.
func (s *serving) describe(t *admin.Target, l *admin.LUN, i *image) (scsi.Config, error) {
	key := t.UnitKey(l, i.id())
	c := scsi.Config{
		ID:     admin.UnitID(s.conf.Cluster.Cluster(), key),
		Vendor: l.Vendor, Product: l.Product, Revision: l.Revision, Serial: l.Serial, VendorID: l.SCSIID,
		ReadOnly: l.WriteProtected(), Removable: l.Removable, Offline: l.Offline || t.Offline,
		Thin:     l.Parameters["thin_provisioning"] != "0",
		Rotation: uint16(number(l, "rotation_rate")), Physical: uint8(number(l, "lbppbe")), Aligned: uint16(number(l, "la_lba")),
		OptimalGrain: uint16(number(l, "optimal_xfer_gran")), OptimalTransfer: uint32(number(l, "optimal_xfer_len")),
		StateStore: s.stateStore(key), Ports: s.view.targetPorts,
	}
	var err error
	if c.NAA, err = hex.DecodeString(l.NAA); err != nil {
		return c, err
	}
	if i != nil {
		c.Activate, c.Alone = i.activate, i.alone
	}
	if l.WriteThrough {
		c.Mode |= scsi.ModeWriteThrough
	}
	if number(l, "sense_format") != 0 {
		c.Mode |= scsi.ModeDescriptorSense
	}
	for _, p := range l.ModePages {
		page, subpage, data, err := admin.ParseModePage(p)
		if err != nil {
			return c, err
		}
		c.Pages = append(c.Pages, scsi.ModePage{Page: page, Subpage: subpage, Data: data})
	}
	return c, nil
}

// number reads a parameter, 0 if it is not given.
func number(l *admin.LUN, key string) uint64 {
	n, err := strconv.ParseUint(l.Parameters[key], 0, 32)
	if err != nil {
		return 0
	}
	return n
}

// device is what a unit reads and writes: an image as its LUN wants it.
func device(i *image, l *admin.LUN) (scsi.Device, error) {
	if i == nil {
		return nil, nil
	}
	var d scsi.Device = i
	if b := l.BlockSize; b != 0 && b != i.BlockSize() {
		if b < i.BlockSize() || i.Size()%uint64(b) != 0 {
			return nil, ashlar.E("logical unit", ashlar.Invalid, l.Source,
				errors.New("the image cannot be served with a block size of "+strconv.Itoa(int(b))+" bytes: its own blocks are larger, or its size is not a multiple of that block size"))
		}
		d = blocks{d, b}
	}
	if l.WriteThrough {
		d = through{d}
	}
	return d, nil
}

// blocks is a device with larger blocks.
type blocks struct {
	scsi.Device
	size uint32
}

func (b blocks) BlockSize() uint32 { return b.size }

func (b blocks) Regions() *scsi.Regions { return scsi.RegionsOf(b.Device) }

func (b blocks) Size() uint64 { return b.Device.Size() / uint64(b.size) * uint64(b.size) }

// through is a device whose writes are durable when they are answered, whatever
// initiators choose in the caching mode page.
type through struct{ scsi.Device }

func (d through) Regions() *scsi.Regions { return scsi.RegionsOf(d.Device) }

func (d through) WriteAt(ctx context.Context, p []byte, off uint64, _ bool) error {
	return d.Device.WriteAt(ctx, p, off, true)
}

func (d through) Zero(ctx context.Context, off, n uint64) error {
	return d.ZeroSync(ctx, [2]uint64{off, off + n})
}

// idOf names a unit between gateways: by all that is said of it.
func idOf(key string) uint64 {
	h := sha256.Sum256([]byte(key))
	return binary.BigEndian.Uint64(h[:])
}

// place has a unit use its image, wherever that is. was is the one it used before.
func (s *serving) place(ctx context.Context, u *unit, was *image) error {
	if was != nil && was != u.image {
		was.detach(u.scsi)
	}
	if u.image == nil { // every gateway answers for an empty drive
		return u.scsi.SetRemote(ctx, nil)
	}
	block := u.lun.BlockSize
	if block == 0 {
		block = u.image.block
	}
	return u.image.attach(ctx, u.scsi, idOf(u.key), block)
}

// makeUnit makes a unit.
func (s *serving) makeUnit(ctx context.Context, t *admin.Target, l *admin.LUN) (*unit, error) {
	i, err := s.open(ctx, l.Source)
	if err != nil {
		return nil, err
	}
	c, err := s.describe(t, l, i)
	if err != nil {
		return nil, err
	}
	d, err := device(i, l)
	if err != nil {
		return nil, err
	}
	u, err := scsi.NewUnit(ctx, c, d)
	if err != nil {
		return nil, err
	}
	out := &unit{key: keyOf(t, l), state: t.UnitKey(l, i.id()), lun: *l, image: i, scsi: u}
	if err := s.place(ctx, out, nil); err != nil {
		if i != nil {
			i.detach(u)
		}
		return nil, err
	}
	s.states.add(out)
	return out, nil
}

// remake changes a unit that only one LUN has, without initiators losing it. It
// tells whether that was possible.
func (s *serving) remake(ctx context.Context, u *unit, t *admin.Target, l *admin.LUN) (bool, error) {
	i, err := s.open(ctx, l.Source)
	if err != nil {
		return false, err
	}
	same := u.image == i && u.lun.BlockSize == l.BlockSize && u.lun.WriteThrough == l.WriteThrough
	if u.lun.Removable != l.Removable || !same && !l.Removable {
		return false, nil
	}
	c, err := s.describe(t, l, i)
	if err != nil {
		return false, err
	}
	if !same {
		d, err := device(i, l)
		if err == nil {
			err = u.scsi.SetMedium(ctx, d)
		}
		if err != nil {
			return false, err
		}
	}
	renamed := *l // if that is all, initiators need not hear of it
	renamed.Source = u.lun.Source
	quiet := keyOf(t, &renamed) == u.key
	was := u.image
	u.key, u.lun, u.image = keyOf(t, l), *l, i
	if err := s.place(ctx, u, was); err != nil {
		return true, err
	}
	return true, u.scsi.SetConfig(c, !quiet)
}

// open returns an image, which all units of it have, under whatever name; nil for
// none.
func (s *serving) open(ctx context.Context, source string) (*image, error) {
	if source == "" {
		return nil, nil
	}
	if i := s.images[source]; i != nil {
		return i, nil
	}
	about, err := s.resolve(ctx, source)
	if err != nil {
		return nil, err
	}
	for was, i := range s.images {
		if i.uuid == about.UUID {
			delete(s.images, was)
			i.rename(source)
			s.images[source] = i
			return i, nil
		}
	}
	s.images[source] = s.newImage(source, about)
	return s.images[source], nil
}
