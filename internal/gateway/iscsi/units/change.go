// Package units checks changes of iSCSI targets against the images and files behind their logical units,
// and carries the identities of the units from one cluster to another.
package units

import (
	"context"
	"fmt"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/gateway/iscsi/scsi"
	"github.com/ashlarfs/ashlar/internal/gateway/iscsi/tgtadm"
	"github.com/ashlarfs/ashlar/internal/state"
)

// Cluster has the images and files behind logical units. *client.Client implements it.
type Cluster interface {
	Cluster() ashlar.ClusterID
	SourceInfo(ctx context.Context, source string) (*client.ImageInfo, error)
}

// Guard returns an edit for [admin.TargetStore.Change] that calls edit, and fails if the result would harm
// an initiator or could not be served.
func Guard(ctx context.Context, c Cluster, docs ashlar.DocumentStore, edit func(*admin.Targets) error) func(*admin.Targets) error {
	return whileFree(ctx, docs, thatFits(ctx, c.SourceInfo, withBoundFiles(ctx, c, docs, withUniqueIdentities(ctx, c, edit))))
}

// State returns the state of a logical unit, by Target.UnitKey, and its configuration record. The record's Version is 0
// if it does not exist.
func State(ctx context.Context, docs ashlar.DocumentReader, key string) (*scsi.State, ashlar.Document, error) {
	name := state.UnitDocuments + key
	all, _, err := docs.Documents(ctx, name)
	if err != nil {
		return nil, ashlar.Document{}, err
	}
	d := ashlar.Document{Name: name}
	if len(all) > 0 && all[0].Name == name {
		d = all[0]
	}
	s, err := scsi.DecodeState(d.Value)
	return s, d, err
}

// whileFree makes a change of targets fail with ashlar.Busy if it removes a medium whose removal an initiator prevents
// (SPC-4 §6.17). Linux prevents that while a disk is open. No initiator can race with the change, because the change is
// conditional on the record that stores the prevention.
func whileFree(ctx context.Context, docs ashlar.DocumentReader, edit func(*admin.Targets) error) func(*admin.Targets) error {
	return func(all *admin.Targets) error {
		was := media(all)
		if err := edit(all); err != nil {
			return err
		}
		for key, m := range media(all) {
			if old := was[key].source; old == "" || old == m.source {
				continue
			}
			s, d, err := State(ctx, docs, key)
			if err != nil {
				return err
			}
			if len(s.Prevented) > 0 {
				return ashlar.E("change medium", ashlar.Busy, m.lun, tgtadm.ErrPrevented)
			}
			all.Needs(d)
		}
		return nil
	}
}

// medium is what is in a removable unit.
type medium struct{ lun, source string }

// media lists what is in removable units, by Target.UnitKey.
func media(all *admin.Targets) map[string]medium {
	out := map[string]medium{}
	for _, t := range all.List {
		for i := range t.LUNs {
			if l := &t.LUNs[i]; l.Removable {
				out[t.UnitKey(l, "")] = medium{fmt.Sprintf("LUN %d of %s", l.Number, t.Name), l.Source}
			}
		}
	}
	return out
}

// thatFits has a change of targets fail if a unit gets a medium that is not there, or
// blocks that its medium can not have: no gateway would serve it. Who adds units has seen
// that there is something behind them.
func thatFits(ctx context.Context, about func(context.Context, string) (*client.ImageInfo, error), edit func(*admin.Targets) error) func(*admin.Targets) error {
	type unit struct {
		target string
		number uint8
	}
	type drive struct {
		source string
		block  uint32
	}
	return func(all *admin.Targets) error {
		was := map[unit]drive{}
		for _, t := range all.List {
			for _, l := range t.LUNs {
				was[unit{t.Name, l.Number}] = drive{l.Source, l.BlockSize}
			}
		}
		if err := edit(all); err != nil {
			return err
		}
		for _, t := range all.List {
			for _, l := range t.LUNs {
				old, there := was[unit{t.Name, l.Number}]
				if l.Source == "" || old == (drive{l.Source, l.BlockSize}) || !there && l.BlockSize == 0 {
					continue
				}
				i, err := about(ctx, l.Source)
				if err != nil {
					return err
				}
				if b := l.BlockSize; b != 0 && (b < i.BlockSize || i.Size%uint64(b) != 0) {
					return ashlar.E("change", ashlar.Invalid, fmt.Sprintf("LUN %d of %s", l.Number, t.Name),
						fmt.Errorf("cannot use a block size of %d bytes: %s has a block size of %d and a size of %d bytes", b, l.Source, i.BlockSize, i.Size))
				}
			}
		}
		return nil
	}
}

// withBoundFiles refuses a further LUN for a path whose LUNs are bound to an earlier file. It would serve that file too.
func withBoundFiles(ctx context.Context, c Cluster, docs ashlar.DocumentStore, edit func(*admin.Targets) error) func(*admin.Targets) error {
	type use struct {
		target string
		number uint8
		source string
	}
	uses := func(all *admin.Targets) (out []use) {
		for _, t := range all.List {
			for _, l := range t.LUNs {
				if src, err := admin.ParseSource(l.Source); err == nil && src.Path != "" {
					out = append(out, use{t.Name, l.Number, l.Source})
				}
			}
		}
		return out
	}
	return func(all *admin.Targets) error {
		before := map[string][]use{}
		for _, u := range uses(all) {
			before[u.source] = append(before[u.source], u)
		}
		if err := edit(all); err != nil {
			return err
		}
		for _, u := range uses(all) {
			if others := before[u.source]; len(others) == 0 || slices.Contains(others, u) {
				continue
			}
			file, err := c.SourceInfo(ctx, u.source)
			if err != nil {
				return err
			}
			if err := state.BindLUNFile(ctx, docs, u.source, file.UUID); err != nil {
				return err
			}
		}
		return nil
	}
}
