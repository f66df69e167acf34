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
	// greetEvery is how often a gateway asks each peer for a new forwarding token. greetMax limits that request.
	greetEvery = 500 * time.Millisecond
	greetMax   = time.Second
	// stableAfter is how long a gateway must respond before it receives images from other gateways, and how long an
	// image stays after a move. A flapping gateway therefore moves no images.
	stableAfter = 5 * time.Second
	// ownershipGrace is how long a reply of an image's previous owner may still take to arrive. The reply was sent
	// before the ownership changed.
	ownershipGrace = 200 * time.Millisecond
)

// clusterView is the view that one incarnation of a gateway has of the other gateways: their addresses, which of them
// respond, and the owner of each image.
type clusterView struct {
	conf        *Config
	ctx         context.Context // ends with the incarnation
	incarnation uint64
	port        uint16
	began       clock.Time

	sent sent // commands that others execute

	mu         sync.Mutex // guards what follows
	all        map[string]admin.Gateway
	owners     map[string]state.ImageOwner  // by UUID
	shares     map[string]map[string]string // where images go, by the gateways there are, until a change
	ownerships map[string]*ownership
	peers      map[string]*peer
	leaving    bool
	tags       map[netip.Addr]uint16 // portal group tags of floating addresses
	changed    chan struct{}         // closed when any of it changes

	ownersRevision uint64 // of the records from which owners was read
}

// peer is another gateway.
type peer struct {
	incarnation uint64 // 0 while it does not answer
	token       int64
	since       clock.Time // when it began to answer
	asking      bool
	told        peerTimestamps
}

// ownership is the period in which an image has one owner. When it ends, the masters have fenced that owner, so
// commands sent to it need not be awaited any more.
type ownership struct {
	gateway     string
	incarnation uint64
	ctx         context.Context
	end         context.CancelFunc
}

func newClusterView(conf *Config, incarnation uint64, port uint16) *clusterView {
	return &clusterView{
		conf: conf, incarnation: incarnation, port: port, began: conf.Clock.Now(), all: map[string]admin.Gateway{},
		owners: map[string]state.ImageOwner{}, shares: map[string]map[string]string{}, ownerships: map[string]*ownership{}, peers: map[string]*peer{}, changed: make(chan struct{}),
	}
}

// valid reports whether this incarnation is still current. Otherwise the gateway must serve no request (I-6).
func (v *clusterView) valid() bool {
	return v.conf.Cluster.Incarnation() == v.incarnation && v.conf.Cluster.LeaseValid()
}

// change wakes whoever waits for a change. mu must be held.
func (v *clusterView) change() {
	v.shares = map[string]map[string]string{}
	close(v.changed)
	v.changed = make(chan struct{})
}

// next is closed at the next change.
func (v *clusterView) next() <-chan struct{} {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.changed
}

// run follows what the others say until ctx ends. It reads once before it returns.
func (v *clusterView) run(ctx context.Context, tasks *sync.WaitGroup) error {
	v.ctx = ctx
	gateways, err := v.readGateways(ctx)
	if err != nil {
		return err
	}
	owners, err := v.readOwners(ctx)
	if err != nil {
		return err
	}
	addresses, err := v.readAddresses(ctx)
	if err != nil {
		return err
	}
	tasks.Go(func() { v.follow(ctx, state.AddressDocuments, addresses, v.readAddresses) })
	tasks.Go(func() { v.follow(ctx, admin.GatewayDocuments, gateways, v.readGateways) })
	tasks.Go(func() { v.follow(ctx, state.ImageOwnerDocuments, owners, v.readOwners) })
	tasks.Go(func() { v.greetAll(ctx, tasks) })
	return nil
}

// follow calls read whenever the records with a prefix change.
func (v *clusterView) follow(ctx context.Context, prefix string, revision uint64, read func(context.Context) (uint64, error)) {
	for ctx.Err() == nil {
		_, err := v.conf.Cluster.WatchDocuments(ctx, prefix, revision)
		if err == nil {
			revision, err = read(ctx)
		}
		if err != nil {
			clock.Sleep(ctx, clock.Real, againAfter)
		}
	}
}

func (v *clusterView) readGateways(ctx context.Context) (uint64, error) {
	_, revision, err := v.conf.Cluster.Documents(ctx, admin.GatewayDocuments)
	if err != nil {
		return 0, err
	}
	list, err := admin.Gateways(ctx, v.conf.Cluster) // not older
	if err != nil {
		return 0, err
	}
	v.mu.Lock()
	defer v.mu.Unlock()
	clear(v.all)
	for _, g := range list {
		v.all[g.Name] = g
	}
	v.change()
	return revision, nil
}

// readOwners reads the owners of all images. Several goroutines call it, and their replies can
// arrive in any order.
func (v *clusterView) readOwners(ctx context.Context) (uint64, error) {
	v.mu.Lock()
	before := v.ownersRevision
	v.mu.Unlock()
	owners, revision, err := state.ImageOwners(ctx, v.conf.Cluster)
	if err != nil {
		return 0, err
	}
	v.mu.Lock()
	defer v.mu.Unlock()
	if v.ownersRevision != before && v.ownersRevision > revision { // a concurrent call has read a later state
		return revision, nil
	}
	v.owners, v.ownersRevision = owners, revision
	for uuid, o := range owners {
		if e := v.ownerships[uuid]; e != nil && o.Session != 0 && (e.gateway != o.Gateway || e.incarnation != o.Session) {
			delete(v.ownerships, uuid)
			time.AfterFunc(ownershipGrace, e.end)
		}
	}
	v.change()
	return revision, nil
}

func (v *clusterView) readAddresses(ctx context.Context) (uint64, error) {
	all, revision, err := admin.ReadAddresses(ctx, v.conf.Cluster)
	if err != nil {
		return 0, err
	}
	tags := map[netip.Addr]uint16{}
	for _, a := range all {
		tags[a.Net.Addr()] = a.Group
	}
	v.mu.Lock()
	defer v.mu.Unlock()
	v.tags = tags
	return revision, nil
}

// tag returns the portal group tag of an address of the gateway with a port. A floating one
// has its own wherever it is: initiators come back by it only to what they know.
func (v *clusterView) tag(addr netip.Addr, port uint16) uint16 {
	v.mu.Lock()
	defer v.mu.Unlock()
	return cmp.Or(v.tags[addr.Unmap()], port)
}

// greetAll greets the others again and again.
func (v *clusterView) greetAll(ctx context.Context, tasks *sync.WaitGroup) {
	t := time.NewTicker(greetEvery)
	defer t.Stop()
	for {
		v.mu.Lock()
		names := slices.Collect(maps.Keys(v.all))
		v.mu.Unlock()
		for _, name := range names {
			tasks.Go(func() { v.greet(ctx, name) })
		}
		select {
		case <-t.C:
		case <-ctx.Done():
			return
		}
	}
}

// greet asks another gateway for a forwarding token, unless such a request is in progress.
func (v *clusterView) greet(ctx context.Context, name string) {
	v.mu.Lock()
	g, p := v.all[name], v.peers[name]
	if p == nil {
		p = &peer{}
		v.peers[name] = p
	}
	if p.asking || g.Addr == "" || g.Away && p.incarnation == 0 || name == v.conf.Name {
		v.mu.Unlock()
		return
	}
	p.asking = true
	v.mu.Unlock()
	var r wire.ForwardingToken
	ctx, cancel := context.WithTimeout(ctx, greetMax)
	defer cancel()
	if v.conf.Cluster.Ask(ctx, g.Addr, &wire.GreetGateway{From: v.conf.Name, Incarnation: v.incarnation, Port: v.port}, &r) != nil {
		r.Incarnation = 0
	}
	v.mu.Lock()
	defer v.mu.Unlock()
	p.asking = false
	if r.Incarnation != p.incarnation {
		v.conf.Logger.Info("the state of a peer gateway changed", "other", name, "answers", r.Incarnation != 0, "incarnation", r.Incarnation)
		p.incarnation, p.since, p.told = r.Incarnation, v.conf.Clock.Now(), peerTimestamps{}
		v.change()
	}
	p.token = r.Token
	p.told.note(r.Timestamp)
}

// addr returns where another gateway answers, "" if that is not known.
func (v *clusterView) addr(name string) string {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.all[name].Addr
}

// doubt is called when a gateway did not answer.
func (v *clusterView) doubt(name string) { go v.greet(v.ctx, name) }

// answers tells whether a gateway does; this one does. mu must be held.
func (v *clusterView) answers(name string) bool {
	if name == v.conf.Name {
		return true
	}
	p := v.peers[name]
	return p != nil && p.incarnation != 0
}

func (v *clusterView) stableAfter() time.Duration { return cmp.Or(v.conf.stable, stableAfter) }

// willing lists the gateways that may own images. With stable, it lists only those that have responded for stableAfter.
// mu must be held.
func (v *clusterView) willing(stable bool) (out []string) {
	now := v.conf.Clock.Now()
	for name, g := range v.all {
		switch p := v.peers[name]; {
		case g.Drained || g.Away || !v.answers(name):
		case name == v.conf.Name && v.leaving:
		case stable && name != v.conf.Name && now.Sub(p.since) < v.stableAfter():
		default:
			out = append(out, name)
		}
	}
	return out
}

// preferredOf returns the preferred gateway of an image, and the image's owner record. ok is false if this gateway is
// the preferred one.
func (v *clusterView) preferredOf(uuid string) (g admin.Gateway, o state.ImageOwner, ok bool) {
	v.mu.Lock()
	defer v.mu.Unlock()
	able := v.willing(true)
	name := v.preferred(uuid, able)
	return v.all[name], v.owners[uuid], name != v.conf.Name && slices.Contains(able, v.conf.Name)
}

// toTake tells whether this gateway should take an image that it has not, and why.
func (v *clusterView) toTake(uuid string) (yes bool, why string) {
	v.mu.Lock()
	defer v.mu.Unlock()
	able := v.willing(false)
	o := v.owners[uuid]
	if slices.Contains(able, o.Gateway) || o.Session != 0 && v.answers(o.Gateway) {
		return o.Gateway == v.conf.Name, "the image is assigned to this gateway"
	}
	why = "the image had no owner"
	if o.Gateway != "" {
		why = o.Gateway + " is not responding"
	}
	if slices.Contains(able, o.Wanted) {
		return o.Wanted == v.conf.Name, why
	}
	if len(able) == 0 {
		return !v.leaving, why
	}
	return v.preferred(uuid, able) == v.conf.Name, why
}

// says tells whether the cluster knows that this gateway has an image, of this size.
func (v *clusterView) says(uuid string, size uint64) bool {
	v.mu.Lock()
	defer v.mu.Unlock()
	o := v.owners[uuid]
	return o.Gateway == v.conf.Name && o.Session == v.incarnation && o.Size == size
}

// has returns the images whose owner records name this gateway, with the incarnations that took them.
func (v *clusterView) has() map[string]uint64 {
	v.mu.Lock()
	defer v.mu.Unlock()
	out := map[string]uint64{}
	for uuid, o := range v.owners {
		if o.Gateway == v.conf.Name && o.Session != 0 {
			out[uuid] = o.Session
		}
	}
	return out
}

// size returns what the last owner of an image has said of its size, 0 for nothing.
func (v *clusterView) size(uuid string) uint64 {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.owners[uuid].Size
}

// toGive returns to which gateway this one should give an image that it has, "" for
// none, and why.
func (v *clusterView) toGive(uuid string) (to, why string) {
	v.mu.Lock()
	defer v.mu.Unlock()
	able, me := v.willing(true), v.conf.Name
	mayStay := slices.Contains(able, me)
	if !mayStay {
		able = v.willing(false)
	}
	o := v.owners[uuid]
	switch {
	case slices.Contains(able, o.Wanted) && o.Followed:
		to, why = o.Wanted, "initiators use the image through that gateway"
	case slices.Contains(able, o.Wanted):
		to, why = o.Wanted, "an administrator assigned the image to that gateway"
	case mayStay && (o.Wanted != "" || lately(o.Since, v.stableAfter())):
		to = me // until the other can have it; or it has just come
	default:
		to, why = v.preferred(uuid, able), "balancing images across gateways"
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
	name, addr  string
	incarnation uint64
	token       int64
	since       uint64
	ownership   context.Context
}

// way returns the route to the owner of an image, for a command that was sent after the timestamp since. ok is false
// unless the owner responds.
func (v *clusterView) way(uuid string, since uint64) (w way, ok bool) {
	v.mu.Lock()
	defer v.mu.Unlock()
	o := v.owners[uuid]
	p := v.peers[o.Gateway]
	if o.Session == 0 || o.Gateway == v.conf.Name || p == nil || p.incarnation != o.Session {
		return w, false
	}
	e := v.ownerships[uuid]
	if e == nil {
		e = &ownership{gateway: o.Gateway, incarnation: o.Session}
		e.ctx, e.end = context.WithCancel(context.Background())
		v.ownerships[uuid] = e
	}
	return way{o.Gateway, v.all[o.Gateway].Addr, o.Session, p.token, p.told.before(since), e.ctx}, true
}

// activePort returns the port that leads to the owner of an image, 0 if it is not
// known.
func (v *clusterView) activePort(uuid string) uint16 {
	v.mu.Lock()
	defer v.mu.Unlock()
	o := v.owners[uuid]
	if o.Session == 0 {
		return 0
	}
	return v.all[o.Gateway].Port
}

// drained tells whether an administrator wants this gateway to serve nobody.
func (v *clusterView) drained() bool {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.all[v.conf.Name].Drained
}

// closed tells whether this gateway is to serve nobody new.
func (v *clusterView) closed() bool {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.leaving || v.all[v.conf.Name].Drained
}

// named returns the gateway of a port, "" if there is none that answers.
func (v *clusterView) named(port uint16) string {
	v.mu.Lock()
	defer v.mu.Unlock()
	for name, g := range v.all {
		if g.Port == port && v.answers(name) {
			return name
		}
	}
	return ""
}

// groups are the target port groups: one for each gateway.
func (v *clusterView) groups() []scsi.PortGroup {
	v.mu.Lock()
	defer v.mu.Unlock()
	var out []scsi.PortGroup
	for _, g := range v.all {
		if g.Port != 0 {
			out = append(out, scsi.PortGroup{ID: g.Port, Ports: []uint16{g.Port}})
		}
	}
	slices.SortFunc(out, func(a, b scsi.PortGroup) int { return int(a.ID) - int(b.ID) })
	return out
}

// targetPorts returns the ports of all gateways and floating addresses.
func (v *clusterView) targetPorts() []uint16 {
	ports := v.floatingPorts()
	for _, g := range v.groups() {
		ports = append(ports, g.Ports...)
	}
	return ports
}

// floatingPorts returns the ports of the floating addresses.
func (v *clusterView) floatingPorts() []uint16 {
	v.mu.Lock()
	defer v.mu.Unlock()
	return slices.DeleteFunc(slices.Collect(maps.Values(v.tags)), func(tag uint16) bool { return tag == 0 })
}

// portOf returns a gateway's own port, or 0 if the gateway is unknown.
func (v *clusterView) portOf(name string) uint16 {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.all[name].Port
}

// running returns the other gateways that have not stopped cleanly. They may be drained or unreachable.
func (v *clusterView) running() (out []admin.Gateway) {
	v.mu.Lock()
	defer v.mu.Unlock()
	for name, g := range v.all {
		if name != v.conf.Name && g.Addr != "" && (!g.Away || v.answers(name)) {
			out = append(out, g)
		}
	}
	return out
}

// ports returns those whose gateways answer.
func (v *clusterView) ports() map[uint16]bool {
	v.mu.Lock()
	defer v.mu.Unlock()
	out := map[uint16]bool{}
	for name, g := range v.all {
		if v.answers(name) {
			out[g.Port] = true
		}
	}
	return out
}

// others are the other gateways that initiators may go to, by port.
func (v *clusterView) others() []admin.Gateway {
	v.mu.Lock()
	defer v.mu.Unlock()
	var out []admin.Gateway
	for name, g := range v.all {
		if name != v.conf.Name && !g.Drained && !g.Away && g.Port != 0 {
			out = append(out, g)
		}
	}
	slices.SortFunc(out, func(a, b admin.Gateway) int { return int(a.Port) - int(b.Port) })
	return out
}

// answering are those of others that answer.
func (v *clusterView) answering() []admin.Gateway {
	out := v.others()
	v.mu.Lock()
	defer v.mu.Unlock()
	return slices.DeleteFunc(out, func(g admin.Gateway) bool { return !v.answers(g.Name) })
}

// leave has the images of this gateway go to others, if there are any.
func (v *clusterView) leave() {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.leaving = true
	v.change()
}
