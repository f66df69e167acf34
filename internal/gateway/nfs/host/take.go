package host

import (
	"context"
	"errors"
	"net/netip"
	"strings"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// Who is whose a call is.
type Who struct {
	// At is the address that was called, and Epoch that of the connection.
	At    netip.Addr
	Epoch uint64
	// From is the client's address.
	From netip.Addr
	// Name is who the client is there. With an ID it is only how that begins.
	Name string
	ID   ashlar.SessionID
	// Label and Keep are as in wire.Tenant. Without a label no tenant is made.
	Label string
	Keep  bool
	// Load makes what a protocol keeps of a tenant that was just taken, of its notes in the order of their keys.
	Load func(*Tenant, []wire.Note) Guest
}

// Guest is what a protocol keeps of a tenant.
type Guest interface {
	// Parting is called when no call is under way any more. It returns the answers to changes that the client may not have heard.
	Parting() []Answer
}

var (
	errUnknown = ashlar.E("tenant", ashlar.NotExist, "", nil)
	errFull    = ashlar.E("tenant", ashlar.Overloaded, "", errors.New("the gateway has reached its limit of NFS clients"))
)

// arrival is a tenant that is being taken.
type arrival struct {
	over chan struct{}
	err  error
}

// Enter begins a call, for which it takes the tenant if need be; Exit must follow. The error is ErrMoved, of kind
// NotExist, or one that may pass.
func (h *Host) Enter(ctx context.Context, who Who) (*Tenant, error) {
	m, err := h.term(ctx)
	if err == nil && who.ID != 0 {
		err = h.resolve(ctx, m, &who)
	}
	for err == nil {
		var t *Tenant
		if t, err = h.enter(ctx, m, &who); t != nil {
			return t, nil
		}
	}
	if ctx.Err() != nil || m != nil && m.ctx.Err() != nil || errors.Is(err, ashlar.NoSession) || errors.Is(err, ashlar.OutcomeUnknown) {
		err = ErrMoved
	}
	return nil, err
}

// resolve finds the name that goes with an ID.
func (h *Host) resolve(ctx context.Context, m *term, who *Who) error {
	h.mu.Lock()
	t := m.byID[who.ID]
	h.mu.Unlock()
	var n name
	if t != nil {
		n = t.name
	} else {
		if h.taking.Take(ctx, who.machine(), 1) != nil {
			return ErrMoved
		}
		defer h.taking.Give(who.machine(), 1)
		var r wire.Tenant
		if err := h.ask(ctx, m, &wire.FindTenant{ID: who.ID}, &r); err != nil {
			return err
		}
		n.name = r.Name
		n.at, _ = netip.ParseAddr(r.At) // or it is none that is called
	}
	if n.at != who.At || !strings.HasPrefix(n.name, who.Name) {
		return errUnknown
	}
	who.Name = n.name
	return nil
}

// enter counts a call of a tenant that is here. Otherwise it waits for one step towards that, and returns none.
func (h *Host) enter(ctx context.Context, m *term, who *Who) (*Tenant, error) {
	n := name{who.At, who.Name}
	h.mu.Lock()
	defer h.mu.Unlock()
	t, a, mine := m.byName[n], m.coming[n], false
	switch {
	case h.now != m || h.closed || who.Epoch < max(h.floor, m.floors[n], h.minEpochs[who.At]):
		return nil, ErrMoved
	case t != nil && who.ID != 0 && t.ID() != who.ID:
		return nil, errUnknown
	case t != nil && t.going.Err() == nil && t.lapsed:
		if t.recording == nil {
			t.recordLapse(false)
		}
		a = &arrival{over: t.recording}
	case t != nil && t.going.Err() == nil:
		t.calls++
		t.entered++
		return t, nil
	case t != nil:
		a = &arrival{over: t.gone}
	case a != nil:
	case len(m.byName)+len(m.coming) >= TenantsMax, m.hasAll(who.Label):
		m.leaveLapsed() // for the client's next attempt
		return nil, errFull
	default:
		a, mine = h.arrive(m, *who), true
	}
	h.mu.Unlock()
	defer h.mu.Lock()
	if !await(ctx, a.over) {
		return nil, ErrMoved
	}
	if !mine { // who asked may have wanted something else
		return nil, nil
	}
	return nil, a.err
}

// hasAll tells whether the machine with a label has as many tenants as it may. Host.mu must be held.
func (m *term) hasAll(label string) bool {
	if label == "" || len(m.byID) < machineMax {
		return false
	}
	n := 0
	for _, t := range m.byID {
		if t.label == label {
			n++
		}
	}
	return n >= machineMax
}

// arrive has a tenant be taken, whatever becomes of the call that wants it: the masters must not count one as this
// session's that is not known here. mu must be held.
func (h *Host) arrive(m *term, who Who) *arrival {
	a, n := &arrival{over: make(chan struct{})}, name{who.At, who.Name}
	m.coming[n] = a
	h.tasks.Go(func() {
		defer close(a.over)
		var t *Tenant
		t, a.err = h.take(m, &who)
		h.mu.Lock()
		defer h.mu.Unlock()
		delete(m.coming, n)
		if t == nil {
			return
		}
		m.byID[t.ID()], m.byName[n] = t, t
		if a.err != nil || h.now != m {
			t.depart(handOver)
		}
	})
	return a
}

// take makes this session the host of a tenant. One that it returns with an error is to be left.
func (h *Host) take(m *term, who *Who) (*Tenant, error) {
	if h.taking.Take(m.ctx, who.machine(), 1) != nil {
		return nil, ErrMoved
	}
	defer h.taking.Give(who.machine(), 1)
	for at := who.At.String(); h.HasAddress(who.At); {
		var r wire.Tenant
		err := h.ask(m.ctx, m, &wire.FindTenant{At: at, Name: who.Name, Want: true}, &r)
		switch {
		case errors.Is(err, ashlar.NotExist) && who.Label != "":
		case err != nil:
			return nil, err
		case r.Host != 0 && r.Host != m.session:
			continue
		}
		take := wire.TakeTenant{At: at, Name: who.Name, Label: who.Label, Keep: who.Keep}
		err = h.ask(m.ctx, m, &wire.AdoptTenant{TakeTenant: take}, &r)
		if errors.Is(err, ashlar.Busy) {
			continue
		} else if err != nil {
			return nil, err
		}
		t := newTenant(h, m, who, &r)
		notes, err := t.load()
		switch {
		case err != nil:
			return t, err
		case !h.HasAddress(who.At):
			return t, ErrMoved
		}
		t.Guest = who.Load(t, notes)
		return t, nil
	}
	return nil, ErrMoved
}

// load reads a tenant's notes, and returns those that are the guest's.
func (t *Tenant) load() (notes []wire.Note, err error) {
	for from, more := uint64(0), t.acting.Number > 1; more; {
		var r wire.Notes
		if err := t.ask(t.term.ctx, &wire.GetNotes{From: from}, &r); err != nil {
			return nil, err
		}
		for _, n := range r.List {
			if from = n.Key + 1; n.Key < traceKeys {
				notes = append(notes, n)
			} else if trace, good := decodeTrace(n); good {
				t.traces[trace.Slot] = trace
			}
		}
		more = len(r.List) == wire.NotesMax
	}
	return notes, nil
}
