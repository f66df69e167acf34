package units

import (
	"context"
	"errors"
	"testing"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/client"
)

// fakeCluster has every image, with its name as the UUID.
type fakeCluster byte

func (c fakeCluster) Cluster() ashlar.ClusterID { return ashlar.ClusterID{byte(c)} }

func (fakeCluster) SourceInfo(_ context.Context, source string) (*client.ImageInfo, error) {
	return &client.ImageInfo{UUID: source}, nil
}

func TestAUnitKeepsItsWWIDInAnotherCluster(t *testing.T) {
	for _, l := range []admin.LUN{{}, {SCSIID: "old"}, {Removable: true}, {NAA: "5000000000000001"}} {
		l.Source = "default/a"
		target := &admin.Target{Name: "t", LUNs: []admin.LUN{l}}
		wwid := func(c fakeCluster) string {
			return admin.UnitWWID(&target.LUNs[0], admin.UnitID(c.Cluster(), target.UnitKey(&l, l.Source)))
		}
		old := wwid(1)
		if err := errors.Join(PinIdentities(t.Context(), fakeCluster(1), target, nil), UnpinIdentities(t.Context(), fakeCluster(2), target)); err != nil || wwid(2) != old {
			t.Errorf("the WWID %s became %s: %v", old, wwid(2), err)
		}
		if err := UnpinIdentities(t.Context(), fakeCluster(1), target); err != nil || target.LUNs[0].NAA != l.NAA || target.LUNs[0].Serial != "" {
			t.Errorf("the first cluster would store %+v: %v", target.LUNs[0], err)
		}
	}
}

func TestACopiedUnitCannotTakeTheWWIDOfAnotherImage(t *testing.T) {
	for source, want := range map[string]error{"default/a": nil, "default/b": ashlar.Exist} {
		original := &admin.Target{Name: "t", LUNs: []admin.LUN{{Source: "default/a"}}}
		err := withUniqueIdentities(t.Context(), fakeCluster(1), func(all *admin.Targets) error {
			copied := &admin.Target{Name: "u", LUNs: []admin.LUN{{Source: "default/a"}}}
			err := PinIdentities(t.Context(), fakeCluster(1), copied, nil)
			copied.LUNs[0].Source, all.List = source, append(all.List, copied)
			return err
		})(&admin.Targets{List: []*admin.Target{original}})
		if !errors.Is(err, want) {
			t.Errorf("%s: got %v, want %v", source, err, want)
		}
	}
}
