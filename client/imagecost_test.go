package client

import (
	"context"
	"fmt"
	"reflect"
	"testing"
	"testing/synctest"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/master/rights"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// provisioner is mastering for a provisioning key. It counts the work of the masters.
type provisioner struct {
	*mastering
	holder   *wire.Principal
	requests int
	records  int // listed records and names, and the keys that the checks of rights have scanned
}

type countingTx struct {
	key.Tx
	scanned *int
}

func (tx countingTx) Scan(lo, hi []byte, f func(k, v []byte) bool) {
	tx.Tx.Scan(lo, hi, func(k, v []byte) bool {
		*tx.scanned++
		return f(k, v)
	})
}

func newProvisioner(t *testing.T) (*provisioner, *Client) {
	m := newMastering(t)
	c, conn := m.client()
	v, err := c.imageVolume(t.Context(), "default")
	ok(t, err)
	p := &provisioner{mastering: m, holder: &wire.Principal{Kind: wire.PrincipalKey, Rights: wire.Rights{Provision: true, Volumes: []ashlar.VolumeID{v.ID}}}}
	c.meta, conn.refuse = p, p.check
	return p, c
}

func (p *provisioner) check(body wire.Message) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.requests++
	return rights.Check(countingTx{&p.mem, &p.records}, p.holder, &wire.Operation{Body: body})
}

func (p *provisioner) Do(ctx context.Context, cred ashlar.Cred, body, reply wire.Message) error {
	return p.DoIn(ctx, 0, cred, body, reply)
}

func (p *provisioner) DoIn(ctx context.Context, in ashlar.SessionID, cred ashlar.Cred, body, reply wire.Message) error {
	if err := p.check(body); err != nil {
		return err
	}
	err := p.mastering.DoIn(ctx, in, cred, body, reply)
	p.mu.Lock()
	defer p.mu.Unlock()
	switch r := reply.(type) {
	case *wire.DocumentsPage:
		p.records += len(r.Documents)
	case *wire.ReaddirReply:
		p.records += len(r.Entries)
	}
	return err
}

func createImages(t *testing.T, c *Client, from, to int) {
	for i := from; i < to; i++ {
		_, err := c.CreateImage(t.Context(), fmt.Sprintf("filler%04d", i), CreateImage{Size: 512})
		ok(t, err)
	}
}

// A few deletions sweep the pool, so the test compares the sums of many calls.
func TestTheThousandthImageCostsAtMostTwiceTheTenth(t *testing.T) {
	const rounds = 100
	p, c := newProvisioner(t)
	measure := func() map[string]int {
		cost := map[string]int{}
		p.requests, p.records = 0, 0
		count := func(call string, err error) {
			ok(t, err)
			cost[call+" requests"] += p.requests
			cost[call+" records"] += p.records
			p.requests, p.records = 0, 0
		}
		for range rounds {
			_, err := c.CreateImage(t.Context(), "a", CreateImage{Size: 512})
			count("create", err)
			_, err = c.CloneImage(t.Context(), "a", "b")
			count("clone", err)
			count("delete", c.DeleteImage(t.Context(), "a", false))
			count("delete", c.DeleteImage(t.Context(), "b", false))
		}
		return cost
	}
	createImages(t, c, 0, 9)
	small := measure()
	createImages(t, c, 9, 999)
	for name, large := range measure() {
		if t.Logf("%s: %d with 10 images, %d with 1,000", name, small[name], large); large > 2*small[name] {
			t.Fail()
		}
	}
}

func TestAProvisioningKeyMakesEveryChangeWithoutLeftovers(t *testing.T) {
	for name, change := range imageChanges(t) {
		p, c := newProvisioner(t)
		makeImages(t, c)
		if name != "import of changes" { // it locks the whole pool
			_, err := c.Lock(t.Context(), poolLock("default"), CW) // prevents sweeps
			ok(t, err)
		}
		ok(t, change.do(t.Context(), c))
		if name == "rename" { // the files have the old name
			ok(t, c.DeleteImage(t.Context(), "c", true))
		}
		if _, files := told(t, c); files != p.files(t) {
			t.Errorf("%s: %d files for %d images and snapshots", name, p.files(t), files)
		}
	}
}

// If this test fails, add the new field to imageRecord in package rights.
func TestAProvisioningKeyCanWriteEveryFieldOfAnImage(t *testing.T) {
	_, c := newProvisioner(t)
	makeImages(t, c)
	var fill func(reflect.Value)
	fill = func(v reflect.Value) {
		switch {
		case !v.CanSet():
		case v.Kind() == reflect.Struct:
			for i := range v.NumField() {
				fill(v.Field(i))
			}
		case v.Kind() == reflect.Slice:
			fill(v.Index(0))
		case v.IsZero() && v.CanUint():
			v.SetUint(1)
		case v.IsZero():
			v.SetString("x")
		}
	}
	ok(t, c.changeImage(t.Context(), imageName{pool: "default", name: "a"}, func(ctx context.Context, r *imageRecord) error {
		fill(reflect.ValueOf(r).Elem())
		return c.putImages(ctx, r)
	}))
}

// A blocked call would be a deadlock, which synctest reports.
func TestAPausedCloneNeitherBlocksOthersNorLosesItsFile(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for n, paused := 1, true; paused; n++ {
			m, ctx := newMastering(t), t.Context()
			c, _ := m.client()
			other, _ := m.client()
			makeImages(t, c)
			paused = false
			m.interrupt(n, false, func() {
				paused = true
				createImages(t, other, 0, 1)
				_, err := other.CloneImage(ctx, "a@one", "d")
				ok(t, err)
				ok(t, other.DeleteImage(ctx, "b", true))
			}, func() {
				_, err := c.CloneImage(ctx, "a@one", "c")
				ok(t, err)
			})
			if got := content(t, other, "c"); got != content(t, other, "a@one") {
				t.Errorf("paused at request %d, the clone has %s", n, got)
			}
		}
	})
}

func TestARepeatedDeletionRemovesTheLeftoversInALargePool(t *testing.T) {
	const images = 20 * sweepShare
	m, ctx := newMastering(t), t.Context()
	c, _ := m.client()
	createImages(t, c, 0, images+1)
	d, err := c.Document(ctx, ashlar.ImageDocument("default", "filler0000"))
	ok(t, err)
	ok(t, c.PutDocuments(ctx, ashlar.Document{Name: d.Name, Version: d.Version})) // the deletion was killed after its commit
	want(t, "delete again", c.DeleteImage(ctx, "filler0000", false), ashlar.NotExist)
	if got := m.files(t); got != images {
		t.Errorf("%d files for %d images", got, images)
	}
}
