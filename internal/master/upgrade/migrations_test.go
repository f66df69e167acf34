package upgrade

import (
	"testing"

	"github.com/ashlarfs/ashlar/internal/master/meta/authority"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/master/meta/metatest"
	"github.com/ashlarfs/ashlar/internal/wire"
)

func TestUpgradeTurnsOnEncryptionOnce(t *testing.T) {
	tx := new(metatest.Mem)
	encryptsAfterMigration := func() bool {
		t.Helper()
		if err := Migrate(tx, 10); err != nil {
			t.Fatal(err)
		}
		s, err := authority.Load(tx)
		if err != nil {
			t.Fatal(err)
		}
		return s.EncryptData
	}
	unencrypted := &authority.State{Trust: wire.Trust{Version: 1, Authority: []byte("ca")}}
	key.Store(tx, key.Authority(), unencrypted)
	if !encryptsAfterMigration() {
		t.Error("an upgraded cluster does not encrypt its data")
	}
	key.Store(tx, key.Authority(), unencrypted)
	if encryptsAfterMigration() {
		t.Error("the next leader has undone the administrator's choice")
	}
}
