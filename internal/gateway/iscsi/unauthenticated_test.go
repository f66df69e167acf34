package iscsi_test

import (
	"bytes"
	"testing"
	"testing/synctest"

	"github.com/ashlarfs/ashlar/internal/gateway/iscsi"
	"github.com/ashlarfs/ashlar/internal/gateway/iscsi/iscsitest"
	"github.com/ashlarfs/ashlar/internal/gateway/iscsi/pdu"
)

func TestTargetsAreListedOnceForARequest(t *testing.T) {
	_, addr := serve(t, newDirectory(t), iscsi.Options{})
	c, err := iscsitest.Dial(t.Context(), addr, iscsitest.Options{})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	if got, err := c.Text(bytes.Repeat([]byte("SendTargets=All\x00"), 2)); err == nil {
		t.Errorf("asked twice, it answers %v", got)
	}
}

// Discovery needs no secret, and may name a target and any initiator.
func TestDiscoveryTakesNoPlaceAtATarget(t *testing.T) {
	d := newDirectory(t)
	d.access.SessionsMax = 1
	_, addr := serve(t, d, iscsi.Options{SessionsMax: 1})
	text := "InitiatorName=iqn.2026-01.com.example:stranger\x00SessionType=Discovery\x00TargetName=" + target + "\x00"
	if stage, err := connect(t, addr).Round(1, 3, []byte(text)); err != nil || stage != 3 {
		t.Fatal(stage, err)
	}
	dial(t, addr, iscsitest.Options{})
}

func TestAllSessionsShareTheirMemoryButNotWithDiscovery(t *testing.T) {
	for of, want := range map[string]byte{target: 0x28, "": 0} {
		synctest.Test(t, func(t *testing.T) {
			p, stop := inMemory(t, newDirectory(t), iscsi.Options{MemoryMax: 4 * 8192})
			defer stop()
			login := func(target string, isid byte) *iscsitest.Conn {
				c := p.dial()
				if err := c.Login(iscsitest.Options{Target: target, ISID: [6]byte{0x80, isid}}); err != nil {
					t.Fatal(err)
				}
				return c
			}
			c := login(target, 9)
			do(t, c, read(0, 1))     // the unit attention
			synctest.Wait()          // until its buffer is free again
			for i := range byte(4) { // pings whose answers are not read
				other := login(of, i)
				if err := other.Send(other.Request(pdu.NopOut, true, make([]byte, 8192))); err != nil {
					t.Fatal(err)
				}
			}
			synctest.Wait()
			if r := do(t, c, read(0, 1)); r.Status != want {
				t.Errorf("with sessions of %q: status %#x, want %#x", of, r.Status, want)
			}
		})
	}
}
