package service

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/gateway/iscsi/scsi"
	"github.com/ashlarfs/ashlar/internal/state"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
)

// stateStore is a scsi.StateStore that keeps the state of a logical unit in a configuration record.
type stateStore struct {
	docs ashlar.DocumentStore
	name string
	// changed is told of every new value, and of the one before.
	changed func(ctx context.Context, old, value []byte)
}

// stateStore returns the store of the state with a key.
func (s *serving) stateStore(key string) *stateStore {
	return &stateStore{s.docs, state.UnitDocuments + key, func(ctx context.Context, old, value []byte) {
		s.logState(key, old, value)
		if err := s.states.changed(ctx, key, value); err != nil {
			s.conf.Logger.Error("cannot apply the stored SCSI state of a logical unit", "key", key, "err", err)
		}
	}}
}

// read returns the record. Its version is 0 if it does not exist.
func (s *stateStore) read(ctx context.Context) (ashlar.Document, error) {
	docs, _, err := s.docs.Documents(ctx, s.name)
	if err != nil || len(docs) == 0 || docs[0].Name != s.name {
		return ashlar.Document{Name: s.name}, err
	}
	return docs[0], nil
}

func (s *stateStore) Load(ctx context.Context) ([]byte, error) {
	d, err := s.read(ctx)
	return d.Value, err
}

func (s *stateStore) Update(ctx context.Context, change func(old []byte) ([]byte, error)) error {
	for {
		d, err := s.read(ctx)
		if err != nil {
			return err
		}
		value, err := change(d.Value)
		if err != nil || value == nil {
			return err
		}
		old := d.Value
		d.Value = value
		if err = s.docs.PutDocuments(ctx, d); err == nil {
			s.changed(ctx, old, value)
		}
		if !errors.Is(err, ashlar.Conflict) && !errors.Is(err, ashlar.Exist) {
			return err
		}
	}
}

// logState lets it be read who took a persistent reservation from whom, and who has reset a
// logical unit: hosts that are a cluster fence each other so.
func (s *serving) logState(key string, old, value []byte) {
	was, err := scsi.DecodeState(old)
	if err != nil {
		return // who uses it says so
	}
	is, err := scsi.DecodeState(value)
	if err != nil {
		return
	}
	source := ""
	if units := s.states.of(key); len(units) > 0 {
		source = units[0].lun.Source
	}
	log := s.conf.Logger.With("image", source, "revision", is.Revision, "incarnation", s.view.incarnation)
	if was.Type != is.Type || was.Holder != is.Holder {
		log.Info("persistent reservation changed", "type", is.Type, "holder", is.Holder.Initiator, "was", was.Holder.Initiator)
	}
	for _, e := range is.Events {
		if e.Seq <= was.Revision {
			continue
		}
		whom := "initiator"
		if e.Others {
			whom = "all but"
		}
		log.Info("unit attention raised for initiators", "code", fmt.Sprintf("%02x/%02x", e.Code>>8, e.Code&0xff), whom, e.Nexus.Initiator)
	}
}

// states knows which units have the same state: those of one image that say
// something different of it.
type states struct {
	mu    sync.Mutex
	units map[string][]*unit
}

func (s *states) add(u *unit) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.units == nil {
		s.units = map[string][]*unit{}
	}
	s.units[u.state] = append(s.units[u.state], u)
}

func (s *states) drop(u *unit) {
	s.mu.Lock()
	defer s.mu.Unlock()
	left := slices.DeleteFunc(slices.Clone(s.units[u.state]), func(o *unit) bool { return o == u })
	if s.units[u.state] = left; len(left) == 0 {
		delete(s.units, u.state)
	}
}

func (s *states) of(key string) []*unit {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.units[key]
}

// changed tells the units of a state that one of them has changed it. It returns
// when they have taken that in, commands that it aborts included, or ctx ends: two
// commands that abort each other do not wait for ever.
func (s *states) changed(ctx context.Context, key string, value []byte) error {
	units := s.of(key)
	if len(units) < 2 {
		return nil
	}
	done := make(chan error, 1)
	go func() {
		var errs []error
		for _, u := range units {
			errs = append(errs, u.scsi.Refresh(value))
		}
		done <- errors.Join(errs...)
	}()
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return nil
	}
}

// followDrives has removable units go by what is kept of them when others have changed
// that. While a medium is changed two gateways may take themselves for the drive's owner,
// and without one all of them answer for it.
func (s *serving) followDrives(ctx context.Context) {
	for revision := uint64(0); ctx.Err() == nil; {
		at, err := s.conf.Cluster.WatchDocuments(ctx, state.UnitDocuments, revision)
		for _, u := range s.states.drives() {
			if err == nil {
				err = u.Reload(ctx)
			}
		}
		if err != nil {
			clock.Sleep(ctx, clock.Real, againAfter)
			continue
		}
		revision = at
	}
}

// drives returns the removable units.
func (s *states) drives() (out []*scsi.Unit) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, units := range s.units {
		for _, u := range units {
			if u.scsi.Config().Removable {
				out = append(out, u.scsi)
			}
		}
	}
	return out
}
