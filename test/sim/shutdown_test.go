package sim

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestASlowStartIsAwaitedAndAHungStartFails(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		slow := &Machine{name: "slow", proc: &process{ready: make(chan struct{})}}
		ms := []*Machine{{name: "off"}, slow}
		if err := startAndWait(ms, noticeTime); err == nil {
			t.Error("a node that never starts is not reported")
		}
		began := time.Now()
		time.AfterFunc(3*noticeTime, func() { close(slow.proc.ready) })
		if err := startAndWait(ms, noticeTime); err != nil || time.Since(began) < 3*noticeTime {
			t.Errorf("waited %v for a start that takes %v: %v", time.Since(began), 3*noticeTime, err)
		}
	})
}
