package client

import (
	"errors"
	"testing"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/acl"
)

// withSnapshots calls f with a cluster that can take volume snapshots.
func withSnapshots(t *testing.T, f func(*testing.T, *scheduling)) {
	t.Helper()
	withSchedule(t, hourlyTree, func(t *testing.T, x *scheduling) {
		x.snapshots = true
		f(t, x)
	})
}

func (x *scheduling) snapshot() VolumeSnapshot {
	x.t.Helper()
	s, err := x.v.CreateSnapshot(SnapshotOptions{})
	ok(x.t, err)
	return s
}

func TestARestoredTreeInheritsNoACL(t *testing.T) {
	withSnapshots(t, func(t *testing.T, x *scheduling) {
		s := x.snapshot()
		open := acl.List{
			{Tag: acl.Owner, Perm: 7, ID: acl.NoID}, {Tag: acl.User, Perm: 7, ID: 1000}, {Tag: acl.Group, ID: acl.NoID},
			{Tag: acl.Mask, Perm: 7, ID: acl.NoID}, {Tag: acl.Other, ID: acl.NoID},
		}
		ok(t, errors.Join(x.v.RemoveAll("a/tree"), x.v.SetXattr("a", acl.Default, open.Encode(), 0)))
		ok(t, x.v.RestoreFrom(s, "a/tree", RestoreOptions{}))
		for _, name := range []string{"a/tree", "a/tree/deep", "a/tree/one"} {
			for _, list := range []string{acl.Access, acl.Default} {
				_, err := x.v.GetXattr(name, list)
				want(t, list+" of "+name, err, ashlar.NoAttr)
			}
		}
	})
}
