package master

import (
	"errors"
	"testing"
	"testing/synctest"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// unreadable is a store whose disk gives nothing.
type unreadable struct{ reader }

func (unreadable) Get([]byte) ([]byte, bool, error) {
	return nil, false, errors.New("input/output error")
}

// What the leader can not read is no answer: another has it.
func TestALeaderThatCanNotReadHandsLeadershipOn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3, nil)
		c.startAll()
		conn := c.dial("client")
		dir := c.makeVolume(conn)
		before := c.leader().master
		e := &before.core.Load().evaluator
		e.mu.Lock()
		e.tx.store = unreadable{e.tx.store}
		e.mu.Unlock()
		c.do(conn, &wire.Make{Parent: dir, Name: "f", Type: ashlar.TypeFile, Mode: 0o644}, &wire.Entry{})
		if c.leader().master == before {
			t.Error("it leads still")
		}
	})
}
