package scsi

import (
	"context"
	"testing"

	"github.com/ashlarfs/ashlar/internal/volume/intent"
	"github.com/ashlarfs/ashlar/internal/volume/object"
)

func TestALossOfWritesFailsOneFlushOfEachHostThatKeptRunning(t *testing.T) {
	f := setup(t, Config{}, 512)
	var loss error
	f.dev.Before = func(context.Context, string) (err error) {
		err, loss = loss, nil
		return err
	}
	flush := cdb10(0x35, 0, 0, 0)
	failsOnce := func(hosts ...*Nexus) {
		t.Helper()
		for _, n := range hosts {
			if r := want(t, do(n, flush), "0c/00"); r.Sense[2] != 4 {
				t.Errorf("sense key %d, want HARDWARE ERROR, after which Linux does not retry", r.Sense[2])
			}
			want(t, do(n, flush), "good")
		}
	}
	a, b, rebooted := f.nexus("a", 1), f.nexus("b", 1), f.nexus("c", 1)
	want(t, do(rebooted, "1a 00 3f 00 ff 00"), "good")
	loss = intent.ErrInherited
	want(t, do(rebooted, flush), "good")
	failsOnce(a, b)
	loss = object.ErrUnsyncedLost
	failsOnce(rebooted, a, b)
}

func TestAWriteThroughUnmapLeavesTheReportOfALossToTheNextFlush(t *testing.T) {
	f := setup(t, Config{Thin: true, Mode: ModeWriteThrough}, 512)
	loss := object.ErrUnsyncedLost
	f.dev.Before = func(_ context.Context, op string) (err error) {
		if op == "sync" {
			err, loss = loss, nil
		}
		return err
	}
	n, list := f.nexus("a", 1), unmapList([2]uint64{0, 8})
	want(t, do(n, unmapCDB(list), list...), "good")
	want(t, do(n, cdb10(0x35, 0, 0, 0)), "0c/00")
}
