package service

import (
	"cmp"
	"context"
	"maps"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/gateway/iscsi/scsi"
	"github.com/ashlarfs/ashlar/internal/state"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/wire"
)

const (
	// greetEvery is how often a gateway asks every other for a new pass, and
	// greetMax how long that may take.
	greetEvery = 500 * time.Millisecond
	greetMax   = time.Second
	// settledAfter is how long a gateway has to answer before images come to it that
	// another has, and how long an image stays where it came: what comes and goes moves
	// none.
	settledAfter = 5 * time.Second
	// eraGrace is how long an answer of an image's last owner may take after there is
	// another: it has been given by then.
	eraGrace = 200 * time.Millisecond
)

// fleet is what a gateway knows, in one life, of the others: where they are, which
// of them answer, and who has which image.
type fleet struct {
	conf  *Config
	ctx   context.Context // of the life
	life  uint64
	port  uint16
	began clock.Time

	sent sent // commands that others execute

	mu      sync.Mutex // guards what follows
	all     map[string]admin.Gateway
	owners  map[string]state.ImageOwner  // by UUID
	shares  map[string]map[string]string // where images go, by the gateways there are, until a change
	eras    map[string]*era
	peers   map[string]*peer
	leaving bool
	tags    map[netip.Addr]uint16 // portal group tags of floating addresses
	changed chan struct{}         // closed when any of it changes

	ownersRevision uint64 // of the documents that owners was read from
}

// peer is another gateway.
type peer struct {
	life   uint64 // 0 while it does not answer
	pass   int64
	since  clock.Time // when it began to answer
	asking bool
	told   moments
}

// era is the time in which an image has one owner. What was sent to that one need not
// be waited for any more when it is over: the masters have fenced it.
type era struct {
	gateway string
	life    uint64
	ctx     context.Context
	end     context.CancelFunc
}

func newFleet(conf *Config, life uint64, port uint16) *fleet {
	return &fleet{
		conf: conf, life: life, port: port, began: conf.Clock.Now(), all: map[string]admin.Gateway{},
		owners: map[string]state.ImageOwner{}, shares: map[string]map[string]string{}, eras: map[string]*era{}, peers: map[string]*peer{}, changed: make(chan struct{}),
	}
}

// valid tells whether this life goes on: nothing is done for anybody otherwise (I-6).
func (f *fleet) valid() bool {
	return f.conf.Cluster.Life() == f.life && f.conf.Cluster.LeaseValid()
}

// change wakes whoever waits for a change. mu must be held.
func (f *fleet) change() {
	f.shares = map[string]map[string]string{}
	close(f.changed)
	f.changed = make(chan struct{})
}

// next is closed at the next change.
func (f *fleet) next() <-chan struct{} {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.changed
}

// run follows what the others say until ctx ends. It reads once before it returns.
func (f *fleet) run(ctx context.Context, tasks *sync.WaitGroup) error {
	f.ctx = ctx
	gateways, err := f.readGateways(ctx)
	if err != nil {
		return err
	}
	owners, err := f.readOwners(ctx)
	if err != nil {
		return err
	}
	addresses, err := f.readAddresses(ctx)
	if err != nil {
		return err
	}
	tasks.Go(func() { f.follow(ctx, state.AddressDocuments, addresses, f.readAddresses) })
	tasks.Go(func() { f.follow(ctx, admin.GatewayDocuments, gateways, f.readGateways) })
	tasks.Go(func() { f.follow(ctx, state.ImageOwnerDocuments, owners, f.readOwners) })
	tasks.Go(func() { f.greetAll(ctx, tasks) })
	return nil
}

// follow reads again whenever documents have changed.
func (f *fleet) follow(ctx context.Context, prefix string, revision uint64, read func(context.Context) (uint64, error)) {
	for ctx.Err() == nil {
		_, err := f.conf.Cluster.WatchDocuments(ctx, prefix, revision)
		if err == nil {
			revision, err = read(ctx)
		}
		if err != nil {
			clock.Sleep(ctx, clock.Real, againAfter)
		}
	}
}

func (f *fleet) readGateways(ctx context.Context) (uint64, error) {
	_, revision, err := f.conf.Cluster.Documents(ctx, admin.GatewayDocuments)
	if err != nil {
		return 0, err
	}
	list, err := admin.Gateways(ctx, f.conf.Cluster) // not older
	if err != nil {
		return 0, err
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	clear(f.all)
	for _, g := range list {
		f.all[g.Name] = g
	}
	f.change()
	return revision, nil
}

// readOwners reads the owners of all images. Several goroutines call it, and their replies can
// arrive in any order.
func (f *fleet) readOwners(ctx context.Context) (uint64, error) {
	f.mu.Lock()
	before := f.ownersRevision
	f.mu.Unlock()
	owners, revision, err := state.ImageOwners(ctx, f.conf.Cluster)
	if err != nil {
		return 0, err
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.ownersRevision != before && f.ownersRevision > revision { // a concurrent call has read a later state
		return revision, nil
	}
	f.owners, f.ownersRevision = owners, revision
	for uuid, o := range owners {
		if e := f.eras[uuid]; e != nil && o.Life != 0 && (e.gateway != o.Gateway || e.life != o.Life) {
			delete(f.eras, uuid)
			time.AfterFunc(eraGrace, e.end)
		}
	}
	f.change()
	return revision, nil
}

func (f *fleet) readAddresses(ctx context.Context) (uint64, error) {
	all, revision, err := admin.ReadAddresses(ctx, f.conf.Cluster)
	if err != nil {
		return 0, err
	}
	tags := map[netip.Addr]uint16{}
	for _, a := range all {
		tags[a.Net.Addr()] = a.Group
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.tags = tags
	return revision, nil
}

// tag returns the portal group tag of an address of the gateway with a port. A floating one
// has its own wherever it is: initiators come back by it only to what they know.
func (f *fleet) tag(addr netip.Addr, port uint16) uint16 {
	f.mu.Lock()
	defer f.mu.Unlock()
	return cmp.Or(f.tags[addr.Unmap()], port)
}

// greetAll greets the others again and again.
func (f *fleet) greetAll(ctx context.Context, tasks *sync.WaitGroup) {
	t := time.NewTicker(greetEvery)
	defer t.Stop()
	for {
		f.mu.Lock()
		names := slices.Collect(maps.Keys(f.all))
		f.mu.Unlock()
		for _, name := range names {
			tasks.Go(func() { f.greet(ctx, name) })
		}
		select {
		case <-t.C:
		case <-ctx.Done():
			return
		}
	}
}

// greet asks another gateway for a pass, unless that is being done.
func (f *fleet) greet(ctx context.Context, name string) {
	f.mu.Lock()
	g, p := f.all[name], f.peers[name]
	if p == nil {
		p = &peer{}
		f.peers[name] = p
	}
	if p.asking || g.Addr == "" || g.Away && p.life == 0 || name == f.conf.Name {
		f.mu.Unlock()
		return
	}
	p.asking = true
	f.mu.Unlock()
	var r wire.GatewayPass
	ctx, cancel := context.WithTimeout(ctx, greetMax)
	defer cancel()
	if f.conf.Cluster.Ask(ctx, g.Addr, &wire.GreetGateway{From: f.conf.Name, Life: f.life, Port: f.port}, &r) != nil {
		r.Life = 0
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	p.asking = false
	if r.Life != p.life {
		f.conf.Logger.Info("the state of a peer gateway changed", "other", name, "answers", r.Life != 0, "life", r.Life)
		p.life, p.since, p.told = r.Life, f.conf.Clock.Now(), moments{}
		f.change()
	}
	p.pass = r.Pass
	p.told.note(r.Moment)
}

// addr returns where another gateway answers, "" if that is not known.
func (f *fleet) addr(name string) string {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.all[name].Addr
}

// doubt is called when a gateway did not answer.
func (f *fleet) doubt(name string) { go f.greet(f.ctx, name) }

// answers tells whether a gateway does; this one does. mu must be held.
func (f *fleet) answers(name string) bool {
	if name == f.conf.Name {
		return true
	}
	p := f.peers[name]
	return p != nil && p.life != 0
}

func (f *fleet) settledAfter() time.Duration { return cmp.Or(f.conf.settled, settledAfter) }

// willing lists the gateways that may have images, settled ones only or all.
// mu must be held.
func (f *fleet) willing(settled bool) (out []string) {
	now := f.conf.Clock.Now()
	for name, g := range f.all {
		switch p := f.peers[name]; {
		case g.Drained || g.Away || !f.answers(name):
		case name == f.conf.Name && f.leaving:
		case settled && name != f.conf.Name && now.Sub(p.since) < f.settledAfter():
		default:
			out = append(out, name)
		}
	}
	return out
}

// homeOf returns the gateway that an image would go to if nobody had moved it, and what is
// said of it. ok is false if that is this one.
func (f *fleet) homeOf(uuid string) (g admin.Gateway, o state.ImageOwner, ok bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	able := f.willing(true)
	name := f.home(uuid, able)
	return f.all[name], f.owners[uuid], name != f.conf.Name && slices.Contains(able, f.conf.Name)
}

// toTake tells whether this gateway should take an image that it has not, and why.
func (f *fleet) toTake(uuid string) (yes bool, why string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	able := f.willing(false)
	o := f.owners[uuid]
	if slices.Contains(able, o.Gateway) || o.Life != 0 && f.answers(o.Gateway) {
		return o.Gateway == f.conf.Name, "the image is assigned to this gateway"
	}
	why = "the image had no owner"
	if o.Gateway != "" {
		why = o.Gateway + " is not responding"
	}
	if slices.Contains(able, o.Wanted) {
		return o.Wanted == f.conf.Name, why
	}
	if len(able) == 0 {
		return !f.leaving, why
	}
	return f.home(uuid, able) == f.conf.Name, why
}

// says tells whether the cluster knows that this gateway has an image, of this size.
func (f *fleet) says(uuid string, size uint64) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	o := f.owners[uuid]
	return o.Gateway == f.conf.Name && o.Life == f.life && o.Size == size
}

// has returns which images this gateway has, or had, by what the cluster knows, and the
// lives in which it took them.
func (f *fleet) has() map[string]uint64 {
	f.mu.Lock()
	defer f.mu.Unlock()
	out := map[string]uint64{}
	for uuid, o := range f.owners {
		if o.Gateway == f.conf.Name && o.Life != 0 {
			out[uuid] = o.Life
		}
	}
	return out
}

// size returns what the last owner of an image has said of its size, 0 for nothing.
func (f *fleet) size(uuid string) uint64 {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.owners[uuid].Size
}

// toGive returns to which gateway this one should give an image that it has, "" for
// none, and why.
func (f *fleet) toGive(uuid string) (to, why string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	able, me := f.willing(true), f.conf.Name
	mayStay := slices.Contains(able, me)
	if !mayStay {
		able = f.willing(false)
	}
	o := f.owners[uuid]
	switch {
	case slices.Contains(able, o.Wanted) && o.Followed:
		to, why = o.Wanted, "initiators use the image through that gateway"
	case slices.Contains(able, o.Wanted):
		to, why = o.Wanted, "an administrator assigned the image to that gateway"
	case mayStay && (o.Wanted != "" || lately(o.Since, f.settledAfter())):
		to = me // until the other can have it; or it has just come
	default:
		to, why = f.home(uuid, able), "balancing images across gateways"
	}
	switch {
	case to == me:
		return "", ""
	case !mayStay:
		why = "this gateway is drained or stopping"
	}
	return to, why
}

// way is how a command gets to the owner of an image.
type way struct {
	name, addr string
	life       uint64
	pass       int64
	since      uint64
	era        context.Context
}

// way returns the way to the owner of an image, if there is one that answers, for a
// command that was sent after a moment.
func (f *fleet) way(uuid string, since uint64) (w way, ok bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	o := f.owners[uuid]
	p := f.peers[o.Gateway]
	if o.Life == 0 || o.Gateway == f.conf.Name || p == nil || p.life != o.Life {
		return w, false
	}
	e := f.eras[uuid]
	if e == nil {
		e = &era{gateway: o.Gateway, life: o.Life}
		e.ctx, e.end = context.WithCancel(context.Background())
		f.eras[uuid] = e
	}
	return way{o.Gateway, f.all[o.Gateway].Addr, o.Life, p.pass, p.told.before(since), e.ctx}, true
}

// activePort returns the port that leads to the owner of an image, 0 if it is not
// known.
func (f *fleet) activePort(uuid string) uint16 {
	f.mu.Lock()
	defer f.mu.Unlock()
	o := f.owners[uuid]
	if o.Life == 0 {
		return 0
	}
	return f.all[o.Gateway].Port
}

// drained tells whether an administrator wants this gateway to serve nobody.
func (f *fleet) drained() bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.all[f.conf.Name].Drained
}

// closed tells whether this gateway is to serve nobody new.
func (f *fleet) closed() bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.leaving || f.all[f.conf.Name].Drained
}

// named returns the gateway of a port, "" if there is none that answers.
func (f *fleet) named(port uint16) string {
	f.mu.Lock()
	defer f.mu.Unlock()
	for name, g := range f.all {
		if g.Port == port && f.answers(name) {
			return name
		}
	}
	return ""
}

// groups are the target port groups: one for each gateway.
func (f *fleet) groups() []scsi.PortGroup {
	f.mu.Lock()
	defer f.mu.Unlock()
	var out []scsi.PortGroup
	for _, g := range f.all {
		if g.Port != 0 {
			out = append(out, scsi.PortGroup{ID: g.Port, Ports: []uint16{g.Port}})
		}
	}
	slices.SortFunc(out, func(a, b scsi.PortGroup) int { return int(a.ID) - int(b.ID) })
	return out
}

// targetPorts returns the ports of all gateways and floating addresses.
func (f *fleet) targetPorts() []uint16 {
	ports := f.floatingPorts()
	for _, g := range f.groups() {
		ports = append(ports, g.Ports...)
	}
	return ports
}

// floatingPorts returns the ports of the floating addresses.
func (f *fleet) floatingPorts() []uint16 {
	f.mu.Lock()
	defer f.mu.Unlock()
	return slices.DeleteFunc(slices.Collect(maps.Values(f.tags)), func(tag uint16) bool { return tag == 0 })
}

// portOf returns a gateway's own port, or 0 if the gateway is unknown.
func (f *fleet) portOf(name string) uint16 {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.all[name].Port
}

// running returns the other gateways that have not stopped cleanly. They may be drained or unreachable.
func (f *fleet) running() (out []admin.Gateway) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for name, g := range f.all {
		if name != f.conf.Name && g.Addr != "" && (!g.Away || f.answers(name)) {
			out = append(out, g)
		}
	}
	return out
}

// ports returns those whose gateways answer.
func (f *fleet) ports() map[uint16]bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	out := map[uint16]bool{}
	for name, g := range f.all {
		if f.answers(name) {
			out[g.Port] = true
		}
	}
	return out
}

// others are the other gateways that initiators may go to, by port.
func (f *fleet) others() []admin.Gateway {
	f.mu.Lock()
	defer f.mu.Unlock()
	var out []admin.Gateway
	for name, g := range f.all {
		if name != f.conf.Name && !g.Drained && !g.Away && g.Port != 0 {
			out = append(out, g)
		}
	}
	slices.SortFunc(out, func(a, b admin.Gateway) int { return int(a.Port) - int(b.Port) })
	return out
}

// answering are those of others that answer.
func (f *fleet) answering() []admin.Gateway {
	out := f.others()
	f.mu.Lock()
	defer f.mu.Unlock()
	return slices.DeleteFunc(out, func(g admin.Gateway) bool { return !f.answers(g.Name) })
}

// leave has the images of this gateway go to others, if there are any.
func (f *fleet) leave() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.leaving = true
	f.change()
}
