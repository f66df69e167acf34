package store_test

import (
	"bytes"
	"errors"
	"testing"

	"github.com/ashlarfs/ashlar/internal/chunkserver/store"
	"github.com/ashlarfs/ashlar/internal/chunkserver/store/extent"
	"github.com/ashlarfs/ashlar/internal/sys/sorted/sortedtest"
)

// stripeReader is a store.StripeReader.
type stripeReader func(stripe string, position uint64, dst []byte) error

func (r stripeReader) ReadStripe(stripe string, position uint64, dst []byte) error {
	return r(stripe, position, dst)
}

func release(s *store.Store, stripe string, size uint64) error {
	return s.Release(1, extent.Version{}, []extent.Release{{Layer: 1, Stripe: stripe, Extents: extent.List{{End: size, Version: extent.Version{Op: 1}}}}})
}

func TestAReadFollowsBlocksThatMoveToAnotherStripe(t *testing.T) {
	var s *store.Store
	s = create(t, store.Config{FS: disk(200 * mib), Manual: true, Stripes: stripeReader(func(stripe string, position uint64, dst []byte) error {
		if stripe == "old" {
			return errors.Join(release(s, "new", block), errors.New("the stripe was deleted"))
		}
		copy(dst, stamped(position, len(dst), 1))
		return nil
	})})
	must(t, errors.Join(write(s, 1, 0, block, 1), release(s, "old", block)))
	mustRead(t, s, 1, 0, block, 1)
}

// I-18.
func TestATruncatedBlockStaysReadableAfterItsRelease(t *testing.T) {
	stripe := make([]byte, 2*block)
	s := create(t, store.Config{FS: disk(200 * mib), Manual: true, Stripes: stripeReader(func(_ string, position uint64, dst []byte) error {
		copy(dst, stripe[position:])
		return nil
	})})
	must(t, errors.Join(write(s, 1, 0, 2*block, 1), commit(s, func(t *store.Txn) { t.Zero(1, block+4, extent.Endless, extent.Version{Op: 2}) })))
	_, err := s.Read(1, 1, 0, stripe, nil)
	must(t, errors.Join(err, release(s, "s", 2*block)))
	got := make([]byte, 2*block)
	_, err = s.Read(1, 1, 0, got, nil)
	if stripes, _ := s.Stripes(1); err != nil || !bytes.Equal(got, stripe) || stripes["s"] != block {
		t.Fatalf("the read has returned %v, and the group references %v", err, stripes)
	}
}

// I-18.
func TestAStripeThatIsReportedAsUnusedStaysUnusedAfterAPowerLoss(t *testing.T) {
	mem := disk(200 * mib)
	s := create(t, store.Config{FS: mem, Manual: true})
	release := extent.Release{Layer: 1, Stripe: "s", Extents: extent.List{{End: mib, Version: extent.Version{Op: 1}}}}
	must(t, errors.Join(write(s, 1, 0, mib, 1), s.Release(1, extent.Version{}, []extent.Release{release})))
	if stripes, err := s.Stripes(1); err != nil || stripes["s"] != mib {
		t.Fatalf("the group references %v: %v", stripes, err)
	}
	must(t, commit(s, (*store.Txn).DeleteGroup))
	before, err := s.Stripes(1)
	must(t, err)
	s, err = store.Open(store.Config{FS: mem.CrashClone(nil), Dir: dir, Engine: sortedtest.Engine{}, Manual: true})
	must(t, err)
	defer s.Abandon()
	if after, err := s.Stripes(1); err != nil || len(after) > len(before) {
		t.Fatalf("the group referenced %v, and now %v: %v", before, after, err)
	}
}
