package scsi

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/ashlarfs/ashlar"
)

// Config is what a logical unit is, apart from its data. Empty texts have
// defaults.
type Config struct {
	// ID is the locally assigned part of the NAA designator, 60 bits: what
	// tells initiators that two paths lead to the same logical unit.
	ID uint64
	// Vendor, Product and Revision are shown by INQUIRY, up to 8, 16 and 4
	// characters; Serial by its unit serial number page.
	Vendor, Product, Revision, Serial string
	// VendorID is the T10 designator after the vendor (tgt's scsi_id). Linux with
	// multipath names a disk by it rather than by a locally assigned NAA designator, so
	// that it must differ wherever ID does. "": there is none, and the disk has the name
	// that follows from ID everywhere.
	VendorID string
	// NAA is the NAA designator in place of the one that follows from ID: 8 or 16 bytes.
	NAA       []byte
	ReadOnly  bool
	Removable bool
	// Thin units deallocate unmapped blocks.
	Thin bool
	// Offline units answer, and have no medium to offer.
	Offline bool
	// Rotation is the MEDIUM ROTATION RATE (SBC-3 §6.6.2); 0 says 1, which is
	// a medium that does not rotate.
	Rotation uint16
	// Mode is the default of what the mode pages let initiators choose.
	Mode Mode
	// Physical is LOGICAL BLOCKS PER PHYSICAL BLOCK EXPONENT, Aligned LOWEST
	// ALIGNED LOGICAL BLOCK ADDRESS (SBC-3 §5.16).
	Physical uint8
	Aligned  uint16
	// OptimalGrain and OptimalTransfer are OPTIMAL TRANSFER LENGTH GRANULARITY
	// and OPTIMAL TRANSFER LENGTH, in blocks (SBC-3 §6.6.4); 0 has a default.
	OptimalGrain    uint16
	OptimalTransfer uint32
	// Pages are mode pages that replace or add to the usual ones.
	Pages []ModePage
	// StateStore stores the State. If it is nil, the State is kept in memory.
	StateStore StateStore
	// Ports lists the target ports on all gateways, including the ports that are in no port group.
	// A unit that serves other gateways needs it. If it is nil, the target's port groups have all ports.
	Ports func() []uint16
	// Activate has the device come to the gateway of a port group, for SET TARGET
	// PORT GROUPS; nil: initiators can not ask for it. It fails with ashlar.NotExist
	// if there is no such group, and with ashlar.Busy if it may be later.
	Activate func(ctx context.Context, group uint16) error
	// Alone has other gateways ask this one again before they read (Remote.Read), until
	// release is called. It returns when none of them goes by the State that there was.
	// nil: none ever does.
	Alone func(ctx context.Context) (release func(), err error)
}

// ModePage is a mode page as MODE SENSE shows it, without its header.
type ModePage struct {
	Page, Subpage uint8
	Data          []byte
}

// Unit is a logical unit. It may be in several targets.
//
// Locks are taken in this order: Target.mu, Unit.mu, path.mu. None is held while a command runs. The token of changing
// is held while the StateStore works. An aborted command stops waiting for that token, so a StateStore may call
// Refresh.
type Unit struct {
	config     atomic.Pointer[Config]
	stateStore StateStore
	// controller: the unit that stands at LUN 0 where no other does.
	controller bool

	medium atomic.Pointer[medium]
	state  atomic.Pointer[State]
	remote atomic.Pointer[Remote] // where the device is; nil: here
	active atomic.Uint32          // the port group that leads to it, 0 if it is not said

	changing chan struct{} // holds a token while the State is changed
	changes  Regions       // of the State, which counts as one block

	flushing    chan struct{} // full during a flush, so that none succeeds before a loss is counted
	lossReports lossReports

	mu    sync.Mutex // guards what follows, and the order of States
	paths map[*path]struct{}
	owed  []NexusID // gone, but not yet recorded in the StateStore
}

// medium is a device in its drive.
type medium struct {
	dev     Device
	shift   uint8 // from blocks to bytes
	size    atomic.Uint64
	regions *Regions
}

func newMedium(dev Device) (*medium, error) {
	if dev == nil {
		return nil, nil
	}
	m := &medium{dev: dev, regions: RegionsOf(dev)}
	switch dev.BlockSize() {
	case 512:
		m.shift = 9
	case 4096:
		m.shift = 12
	default:
		return nil, ashlar.E("create logical unit", ashlar.Invalid, "block size", nil)
	}
	m.size.Store(dev.Size())
	return m, nil
}

// blocks is the number of logical blocks.
func (m *medium) blocks() uint64 { return m.size.Load() >> m.shift }

// NewUnit makes a logical unit of a device, nil for a removable one whose
// medium is absent. It fails with ashlar.Invalid, or if the State cannot be
// read.
func NewUnit(ctx context.Context, cfg Config, dev Device) (*Unit, error) {
	if dev == nil && !cfg.Removable {
		return nil, ashlar.E("create logical unit", ashlar.Invalid, "medium", errors.New("only a removable logical unit can be without a medium"))
	}
	m, err := newMedium(dev)
	if err != nil {
		return nil, err
	}
	u := &Unit{stateStore: cfg.StateStore, changing: make(chan struct{}, 1), flushing: make(chan struct{}, 1), paths: map[*path]struct{}{}}
	u.config.Store(cfg.withDefaults())
	if u.stateStore == nil {
		u.stateStore = new(MemoryStateStore)
	}
	b, err := u.stateStore.Load(ctx)
	if err != nil {
		return nil, err
	}
	s, err := u.decode(b)
	if err != nil {
		return nil, err
	}
	u.medium.Store(m)
	u.state.Store(s)
	return u, nil
}

// newController makes the unit at LUN 0 of a target that has no other there.
func newController() *Unit {
	u := &Unit{stateStore: new(MemoryStateStore), controller: true, changing: make(chan struct{}, 1), paths: map[*path]struct{}{}}
	u.config.Store(Config{Product: "Controller"}.withDefaults())
	u.state.Store(new(State))
	return u
}

func (c Config) withDefaults() *Config {
	for _, d := range []struct {
		field *string
		value string
	}{{&c.Vendor, "ASHLAR"}, {&c.Product, "Image"}, {&c.Revision, "1"}} {
		if *d.field == "" {
			*d.field = d.value
		}
	}
	if c.Serial == "" {
		c.Serial = hex60(c.ID)
	}
	if c.Rotation == 0 {
		c.Rotation = 1
	}
	return &c
}

// Config returns what the unit is.
func (u *Unit) Config() Config { return *u.cfg() }

func (u *Unit) cfg() *Config { return u.config.Load() }

// SetConfig changes the unit's configuration, except its StateStore. With tell, every nexus is notified that the
// INQUIRY data has changed (SPC-4 §6.6.1).
func (u *Unit) SetConfig(cfg Config, tell bool) error {
	if u.medium.Load() == nil && !cfg.Removable {
		return ashlar.E("change logical unit", ashlar.Invalid, "medium", errors.New("only a removable logical unit can be without a medium"))
	}
	u.config.Store(cfg.withDefaults())
	if tell {
		u.attend(nil, codeInquiryChanged)
	}
	return nil
}

// decode is DecodeState, with the unit's defaults for a new one.
func (u *Unit) decode(b []byte) (*State, error) {
	s, err := DecodeState(b)
	if len(b) == 0 && err == nil {
		s.Mode, s.SavedMode = u.cfg().Mode, u.cfg().Mode
	}
	return s, err
}

// State returns what the unit knows of what is kept. It is read-only.
func (u *Unit) State() *State { return u.state.Load() }

var errRefused = errors.New("refused")

// change changes the State for all gateways, or refuses to.
func (u *Unit) change(ctx context.Context, f func(*State) *fault) *fault {
	refused, err := u.updateAlone(ctx, f)
	if refused != nil {
		return refused
	}
	return failed(ctx, err, true)
}

// updateAlone is update for what others may not do any more, or must be told of.
func (u *Unit) updateAlone(ctx context.Context, f func(*State) *fault) (refused *fault, err error) {
	if alone := u.cfg().Alone; alone != nil {
		release, err := alone(ctx)
		if err != nil {
			return nil, err
		}
		defer release()
	}
	return u.update(ctx, f)
}

func (u *Unit) update(ctx context.Context, f func(*State) *fault) (refused *fault, err error) {
	select {
	case u.changing <- struct{}{}:
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	if u.remote.Load() != nil {
		<-u.changing
		return nil, ErrMoved
	}
	var next *State
	err = u.stateStore.Update(ctx, func(old []byte) ([]byte, error) {
		next, refused = nil, nil
		if err := ctx.Err(); err != nil { // it waited, and was aborted
			return nil, err
		}
		s, err := u.decode(old)
		if err != nil {
			return nil, err
		}
		if refused = f(s); refused != nil {
			return nil, errRefused
		}
		next = s
		if len(old) > 0 && bytes.Equal(s.Append(nil), old) {
			return nil, nil
		}
		s.Revision++
		return s.Append(nil), nil
	})
	var wait []<-chan struct{}
	if err == nil && next != nil {
		// I-9: if ctx has ended, the store may not have waited for the commands that the change aborts.
		wait, err = u.adopt(next), ctx.Err()
	}
	<-u.changing
	for _, ended := range wait {
		select {
		case <-ended:
		case <-ctx.Done(): // a stored event may have aborted the calling command too
			return nil, ctx.Err()
		}
	}
	return refused, err
}

// Refresh tells the unit that another gateway changed the State; an older one
// than is known changes nothing. It returns when the commands that the change
// aborts have ended.
func (u *Unit) Refresh(value []byte) error {
	s, err := DecodeState(value)
	if err == nil {
		waitAll(u.adopt(s))
	}
	return err
}

// PowerLoss tells the unit that all of its gateways were down together, which
// is its loss of power: what APTPL does not keep is forgotten.
func (u *Unit) PowerLoss(ctx context.Context) error {
	_, err := u.update(ctx, func(s *State) *fault { s.powerLoss(); return nil })
	return err
}

// PowerLost is PowerLoss for a State that no unit uses. It returns nil if nothing of
// it is lost.
func PowerLost(value []byte) ([]byte, error) {
	s, err := DecodeState(value)
	if err != nil || len(value) == 0 {
		return nil, err
	}
	s.powerLoss()
	if bytes.Equal(s.Append(nil), value) {
		return nil, nil
	}
	s.Revision++
	return s.Append(nil), nil
}

// Lost tells the unit that nexuses of another gateway, which is no more, are
// gone: what they reserved with RESERVE and kept from removal is free.
func (u *Unit) Lost(ctx context.Context, gone func(NexusID) bool) error {
	for {
		var err error
		if r := u.remote.Load(); r != nil {
			err = u.loseAt(ctx, *r, gone)
		} else if u.state.Load().loses(gone) {
			_, err = u.update(ctx, func(s *State) *fault { s.lost(gone); return nil })
		}
		if !errors.Is(err, ErrMoved) || ctx.Err() != nil {
			return err
		}
	}
}

// adopt takes a State that is kept and tells local nexuses its new events. It
// returns what to wait for.
func (u *Unit) adopt(s *State) (wait []<-chan struct{}) {
	u.mu.Lock()
	defer u.mu.Unlock()
	old := u.state.Load()
	if s.Revision <= old.Revision {
		return nil
	}
	each := func(f func(*path, *Event)) {
		for i := range s.Events {
			e := &s.Events[i]
			for p := range u.paths {
				if e.Seq > old.Revision && (p.nexus.id == e.Nexus) != e.Others {
					f(p, e)
				}
			}
		}
	}
	unnotified := u.unnotified(old, s)
	for _, p := range unnotified {
		p.attention(codeRegistrationsPreempted)
	}
	// A command that goes by the new State has seen the attentions, and none goes by the
	// old one after the others are aborted.
	each(func(p *path, e *Event) { p.attention(code(e.Code)) })
	u.state.Store(s)
	if u.remote.Load() == nil { // else what was under way is aborted where the device is
		each(func(p *path, e *Event) {
			if e.Abort {
				wait = append(wait, p.abort(func(*Task) bool { return true }, abortedByOther)...)
			}
		})
		for _, p := range unnotified { // the command that makes this change must not wait for itself
			wait = append(wait, p.abort(func(t *Task) bool { return !t.isReserveOut() }, abortedByOther)...)
		}
	}
	return wait
}

// unnotified returns the paths whose nexus lost its registration and whose event may be
// forgotten. They count as preempted with abort, the strictest possibility. u.mu must be held.
func (u *Unit) unnotified(old, s *State) (out []*path) {
	if !s.forgot(old.Revision) {
		return nil
	}
	for p := range u.paths {
		_, was := old.key(p.nexus.id)
		_, is := s.key(p.nexus.id)
		if was && !is && !slices.ContainsFunc(s.Events, func(e Event) bool { return e.Nexus == p.nexus.id && !e.Others }) {
			out = append(out, p)
		}
	}
	return out
}

// attend establishes a unit attention for every nexus but one.
func (u *Unit) attend(but *path, c code) {
	u.mu.Lock()
	defer u.mu.Unlock()
	for p := range u.paths {
		if p != but {
			p.attention(c)
		}
	}
}

// SetMedium changes the medium of a removable unit; nil takes it out. Commands
// are aborted, and nothing uses the old device when it returns. Whether an initiator
// prevents removal is for whoever decides on the change: all gateways follow it.
func (u *Unit) SetMedium(ctx context.Context, dev Device) error {
	m, err := newMedium(dev)
	switch {
	case err != nil:
		return err
	case !u.cfg().Removable:
		return ashlar.E("change medium", ashlar.Invalid, "", errors.New("the logical unit is not removable"))
	}
	_, err = u.updateAlone(ctx, func(s *State) *fault { s.Ejected = false; return nil })
	if err != nil && !errors.Is(err, ErrMoved) { // its owner notes it
		return err
	}
	u.medium.Store(m)
	u.abort(abortedByOther)
	if m != nil {
		u.attend(nil, codeMediumChanged)
	}
	return nil
}

// abort ends all commands, whoever sent them, and returns when they have ended.
func (u *Unit) abort(why aborted) {
	u.mu.Lock()
	var wait []<-chan struct{}
	for p := range u.paths {
		wait = append(wait, p.abort(func(*Task) bool { return true }, why)...)
	}
	u.mu.Unlock()
	waitAll(wait)
}

// reset is a logical unit reset (SAM-5 §6.3.3), which a nexus asked for. by is its
// path, if it has one here.
func (u *Unit) reset(ctx context.Context, by *path, id NexusID, c code) error {
	u.mu.Lock()
	var wait []<-chan struct{}
	for p := range u.paths {
		why := abortedByOther
		if p == by {
			why = abortedByNexus
		}
		wait = append(wait, p.abort(func(*Task) bool { return true }, why)...)
	}
	u.mu.Unlock()
	waitAll(wait)
	for {
		var err error
		if r := u.remote.Load(); r != nil {
			err = u.resetAt(ctx, *r, id, c)
		} else {
			_, err = u.updateAlone(ctx, func(s *State) *fault {
				s.reset()
				s.tell(Event{Nexus: id, Code: uint16(c)})
				s.tell(Event{Nexus: id, Others: true, Abort: true, Code: uint16(c)})
				return nil
			})
		}
		if !errors.Is(err, ErrMoved) || ctx.Err() != nil {
			return err
		}
	}
}

// Resized looks at the size of the device, as the next command would, and tells
// every nexus if it is another (SBC-3 §4.10).
func (u *Unit) Resized() {
	m := u.medium.Load()
	if m == nil {
		return
	}
	if size := m.dev.Size(); m.size.Swap(size) == size {
		return
	}
	u.mu.Lock()
	defer u.mu.Unlock()
	for p := range u.paths {
		p.attention(codeCapacityChanged)
		p.notify(codeCapacityChanged)
	}
}

func waitAll(c []<-chan struct{}) {
	for _, ended := range c {
		<-ended
	}
}
