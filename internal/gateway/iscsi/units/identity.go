package units

import (
	"cmp"
	"context"
	"fmt"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
)

// By default, the NAA designator and the serial number of a unit follow from the IDs of the cluster and
// the image. Both IDs are new after a restore, so a saved configuration states the two values.

// identity has the values by which hosts know a unit. They are empty if its image or file cannot be opened.
type identity struct {
	naa, serial string
	missing     error
}

// defaultIdentity fails only if the cluster does not respond, because any user can replace a file.
func defaultIdentity(ctx context.Context, c Cluster, t *admin.Target, l *admin.LUN) (identity, error) {
	uuid := ""
	if !l.Removable {
		info, err := c.SourceInfo(ctx, l.Source)
		if err != nil && (ctx.Err() != nil || ashlar.KindOf(err).Retryable()) {
			return identity{}, err
		}
		if err != nil {
			return identity{missing: err}, nil
		}
		uuid = info.UUID
	}
	serial := admin.UnitSerial(admin.UnitID(c.Cluster(), t.UnitKey(l, uuid)))
	return identity{naa: "3" + serial, serial: serial}, nil
}

// PinIdentities states the NAA designator and the serial number of each unit of t, so that the units
// have the same identities in another cluster. It calls warn for each unit whose identity is unknown.
func PinIdentities(ctx context.Context, c Cluster, t *admin.Target, warn func(string)) error {
	for i := range t.LUNs {
		l := &t.LUNs[i]
		id, err := defaultIdentity(ctx, c, t, l)
		if err != nil {
			return err
		}
		if id.missing != nil && l.NAA == "" {
			warn(fmt.Sprintf("the WWID of LUN %d of %s is left out: %v", l.Number, t.Name, id.missing))
		}
		l.NAA, l.Serial = cmp.Or(l.NAA, id.naa), cmp.Or(l.Serial, id.serial)
	}
	return nil
}

// UnpinIdentities removes the values that the units of t have by default in this cluster.
func UnpinIdentities(ctx context.Context, c Cluster, t *admin.Target) error {
	for i := range t.LUNs {
		l := &t.LUNs[i]
		id, err := defaultIdentity(ctx, c, t, l)
		if err != nil {
			return err
		}
		if l.NAA == id.naa {
			l.NAA = ""
		}
		if l.Serial == id.serial {
			l.Serial = ""
		}
	}
	return nil
}

// withUniqueIdentities refuses to give a unit the default NAA designator of another image or file, as a
// copied and edited dump would. [admin.Targets.Check] compares only the stated designators.
func withUniqueIdentities(ctx context.Context, c Cluster, edit func(*admin.Targets) error) func(*admin.Targets) error {
	return func(all *admin.Targets) error {
		before := statedIdentities(all)
		if err := edit(all); err != nil {
			return err
		}
		added := statedIdentities(all)
		for naa, key := range before {
			if added[naa] == key {
				delete(added, naa)
			}
		}
		if len(added) == 0 {
			return nil
		}
		for _, t := range all.List {
			for _, l := range t.LUNs {
				if l.NAA != "" {
					continue
				}
				id, err := defaultIdentity(ctx, c, t, &l)
				if err != nil {
					return err
				}
				if key, stated := added[id.naa]; stated && key != t.UnitKey(&l, l.Source) {
					return ashlar.E("identity", ashlar.Exist, id.naa,
						fmt.Errorf("%s would have the same identity as LUN %d of %s, so hosts would treat them as one disk; remove its naa and serial number", key, l.Number, t.Name))
				}
			}
		}
		return nil
	}
}

// statedIdentities maps the stated designators that could be default ones to their units.
func statedIdentities(all *admin.Targets) map[string]string {
	units := map[string]string{}
	for _, t := range all.List {
		for _, l := range t.LUNs {
			if l.NAA != "" && l.NAA[0] == '3' {
				units[l.NAA] = t.UnitKey(&l, l.Source)
			}
		}
	}
	return units
}
