package clientstate

import (
	"context"
	"errors"
	"net/netip"
	"strings"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// Who identifies the client record of a call.
type Who struct {
	// At is the address that was called, and Epoch that of the connection.
	At    netip.Addr
	Epoch uint64
	// From is the client's address.
	From netip.Addr
	// Name is the client's name at that address. With an ID, it is only a prefix of the name.
	Name string
	ID   ashlar.SessionID
	// Label and Keep are stored in the record. Without a label, no record is created.
	Label string
	Keep  bool
	// Load builds the protocol's state for a record that was just taken, from its notes in the order of their keys.
	Load func(*Record, []wire.NFSEntry) ProtocolState
}

// ProtocolState is the state that an NFS protocol keeps for a client record.
type ProtocolState interface {
	// Parting is called when all calls have ended. It returns the replies to changes that the client may not have
	// received.
	Parting() []Answer
}

var (
	errUnknown = ashlar.E("NFS client record", ashlar.NotExist, "", nil)
	errFull    = ashlar.E("NFS client record", ashlar.Overloaded, "", errors.New("the gateway has reached its limit of NFS clients"))
)

// arrival is a record that is being taken.
type arrival struct {
	over chan struct{}
	err  error
}

// Enter begins a call, and takes the client's record if necessary. Exit must follow. The error is ErrMoved, has the
// kind NotExist, or is temporary.
func (mgr *Manager) Enter(ctx context.Context, who Who) (*Record, error) {
	m, err := mgr.term(ctx)
	if err == nil && who.ID != 0 {
		err = mgr.resolve(ctx, m, &who)
	}
	for err == nil {
		var rec *Record
		if rec, err = mgr.enter(ctx, m, &who); rec != nil {
			return rec, nil
		}
	}
	if ctx.Err() != nil || m != nil && m.ctx.Err() != nil || errors.Is(err, ashlar.NoSession) || errors.Is(err, ashlar.OutcomeUnknown) {
		err = ErrMoved
	}
	return nil, err
}

// resolve finds the name that goes with an ID.
func (mgr *Manager) resolve(ctx context.Context, m *term, who *Who) error {
	mgr.mu.Lock()
	rec := m.byID[who.ID]
	mgr.mu.Unlock()
	var n name
	if rec != nil {
		n = rec.name
	} else {
		if mgr.taking.Take(ctx, who.machine(), 1) != nil {
			return ErrMoved
		}
		defer mgr.taking.Give(who.machine(), 1)
		var r wire.NFSClient
		if err := mgr.ask(ctx, m, &wire.FindNFSClient{ID: who.ID}, &r); err != nil {
			return err
		}
		n.name = r.Name
		n.at, _ = netip.ParseAddr(r.At) // an invalid address matches no call
	}
	if n.at != who.At || !strings.HasPrefix(n.name, who.Name) {
		return errUnknown
	}
	who.Name = n.name
	return nil
}

// enter counts a call if the gateway owns the record. Otherwise it waits for one step towards that, and returns nil.
func (mgr *Manager) enter(ctx context.Context, m *term, who *Who) (*Record, error) {
	n := name{who.At, who.Name}
	mgr.mu.Lock()
	defer mgr.mu.Unlock()
	rec, a, mine := m.byName[n], m.coming[n], false
	switch {
	case mgr.now != m || mgr.closed || who.Epoch < max(mgr.floor, m.floors[n], mgr.minEpochs[who.At]):
		return nil, ErrMoved
	case rec != nil && who.ID != 0 && rec.ID() != who.ID:
		return nil, errUnknown
	case rec != nil && rec.going.Err() == nil && rec.expired:
		if rec.recording == nil {
			rec.recordExpiry(false)
		}
		a = &arrival{over: rec.recording}
	case rec != nil && rec.going.Err() == nil:
		rec.calls++
		rec.entered++
		return rec, nil
	case rec != nil:
		a = &arrival{over: rec.gone}
	case a != nil:
	case len(m.byName)+len(m.coming) >= RecordsMax, m.hasAll(who.Label):
		m.releaseExpired() // for the client's next attempt
		return nil, errFull
	default:
		a, mine = mgr.arrive(m, *who), true
	}
	mgr.mu.Unlock()
	defer mgr.mu.Lock()
	if !await(ctx, a.over) {
		return nil, ErrMoved
	}
	if !mine { // the call that started the takeover may have had other arguments
		return nil, nil
	}
	return nil, a.err
}

// hasAll reports whether the machine with a label has reached its limit of records. Manager.mu must be held.
func (m *term) hasAll(label string) bool {
	if label == "" || len(m.byID) < machineMax {
		return false
	}
	n := 0
	for _, rec := range m.byID {
		if rec.label == label {
			n++
		}
	}
	return n >= machineMax
}

// arrive takes a record in the background, even if the call ends first. The masters must not assign this session a
// record that the gateway does not know. mu must be held.
func (mgr *Manager) arrive(m *term, who Who) *arrival {
	a, n := &arrival{over: make(chan struct{})}, name{who.At, who.Name}
	m.coming[n] = a
	mgr.tasks.Go(func() {
		defer close(a.over)
		var rec *Record
		rec, a.err = mgr.take(m, &who)
		mgr.mu.Lock()
		defer mgr.mu.Unlock()
		delete(m.coming, n)
		if rec == nil {
			return
		}
		m.byID[rec.ID()], m.byName[n] = rec, rec
		if a.err != nil || mgr.now != m {
			rec.depart(handOver)
		}
	})
	return a
}

// take makes this session the owner of a record. If it returns a record with an error, the caller must release the
// record.
func (mgr *Manager) take(m *term, who *Who) (*Record, error) {
	if mgr.taking.Take(m.ctx, who.machine(), 1) != nil {
		return nil, ErrMoved
	}
	defer mgr.taking.Give(who.machine(), 1)
	for at := who.At.String(); mgr.HasAddress(who.At); {
		var r wire.NFSClient
		err := mgr.ask(m.ctx, m, &wire.FindNFSClient{At: at, Name: who.Name, Want: true}, &r)
		switch {
		case errors.Is(err, ashlar.NotExist) && who.Label != "":
		case err != nil:
			return nil, err
		case r.Gateway != 0 && r.Gateway != m.session:
			continue
		}
		err = mgr.ask(m.ctx, m, &wire.TakeNFSClient{At: at, Name: who.Name, Label: who.Label, Keep: who.Keep}, &r)
		if errors.Is(err, ashlar.Busy) {
			continue
		} else if err != nil {
			return nil, err
		}
		rec := newRecord(mgr, m, who, &r)
		notes, err := rec.load()
		switch {
		case err != nil:
			return rec, err
		case !mgr.HasAddress(who.At):
			return rec, ErrMoved
		}
		rec.State = who.Load(rec, notes)
		return rec, nil
	}
	return nil, ErrMoved
}

// load reads a record's notes, and returns those that belong to the protocol.
func (rec *Record) load() (notes []wire.NFSEntry, err error) {
	for from, more := uint64(0), rec.acting.Number > 1; more; {
		var r wire.NFSEntries
		if err := rec.ask(rec.term.ctx, &wire.GetNFSEntries{From: from}, &r); err != nil {
			return nil, err
		}
		for _, n := range r.List {
			if from = n.Key + 1; n.Key < progressKeys {
				notes = append(notes, n)
			} else if progress, good := decodeProgress(n); good {
				rec.inherited[progress.Slot] = progress
			}
		}
		more = len(r.List) == wire.NFSEntriesMax
	}
	return notes, nil
}
