package nfs

import (
	"strings"
	"testing"

	"github.com/ashlarfs/ashlar/internal/volume/file/filetest"
	"github.com/ashlarfs/ashlar/internal/wire"
)

func TestUserAndGroupQuotasLimitBothVersions(t *testing.T) {
	for _, owner := range []wire.QuotaOwner{{ID: 7}, {Default: true}, {Group: true, Default: true}} {
		t.Run(owner.String(), func(t *testing.T) {
			s := newSetting(t)
			for _, m := range []wire.Message{
				&wire.SetAttr{Inode: filetest.Root, Valid: wire.SetMode, Mode: 0o777},
				&wire.SetOwnerQuota{Root: filetest.Root, Owner: owner, Set: wire.QuotaBytes, Bytes: 100},
			} {
				if err := s.here.Do(t.Context(), superuser, m, nil); err != nil {
					t.Fatal(err)
				}
			}
			v4 := s.client("one", 7)
			id, f := v4.open(v4.at(), "f", "o")
			v4.writeUnstable(f, id, 0, strings.Repeat("x", 100))
			v4.on(f, writeOp(id, 100, unstable, "x"), errDQuot)
			v4.commit(f)

			v3 := s.mount3("tcp")
			g := v3.create("g", 0o644)
			v3.do(ok, setattr3, g, false, true, 7, true, 7, false, timeKept, timeKept, false)
			v3.write(errDQuot, g, unstable, "x")
			v3.write(ok, v3.create("of root", 0o644), unstable, "x")
		})
	}
}
