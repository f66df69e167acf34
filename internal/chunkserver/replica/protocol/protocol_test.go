package protocol

import (
	"reflect"
	"testing"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/store/extent"
)

func version(epoch ashlar.Epoch, op uint64) extent.Version {
	return extent.Version{Epoch: epoch, Nonce: 7, Op: op}
}

func TestTheCommonMarkIsTheLastThatBothReplicasWereInSyncAt(t *testing.T) {
	history := func(periods ...Period) State { return State{History: periods} }
	primary := history(Period{0, version(1, 50)}, Period{20, version(3, 30)})
	for name, test := range map[string]struct {
		other State
		want  extent.Version
	}{
		"a new replica":                          {State{}, extent.Version{}},
		"one that has left earlier":              {history(Period{0, version(1, 40)}), version(1, 40)},
		"one that has gone further":              {history(Period{0, version(1, 90)}, Period{0, version(4, 5)}), version(1, 50)},
		"one that left before the other's join":  {history(Period{0, version(1, 60)}, Period{0, version(3, 10)}), version(1, 50)},
		"one in the same epoch of other masters": {history(Period{0, extent.Version{Epoch: 3, Nonce: 8, Op: 25}}), extent.Version{}},
	} {
		if got := Common(primary, test.other); got != test.want || Common(test.other, primary) != got {
			t.Errorf("%s: the common mark is %v, expected %v", name, got, test.want)
		}
	}
}

func TestOnlyStableSessionsAreEvictedAndTheirRetriesAreUnknown(t *testing.T) {
	var results Results
	for session := range uint64(3) {
		results.Add(Receipt{Session: ashlar.SessionID(3 - session), Seq: 5, Lowest: 4}, version(1, session))
	}
	results.Evict(0, version(1, 0))
	for _, test := range []struct {
		receipt Receipt
		retry   bool
		want    Outcome
	}{
		{Receipt{Session: 1, Seq: 5}, true, Applied},
		{Receipt{Session: 2, Seq: 5}, true, Applied},
		{Receipt{Session: 1, Seq: 4}, true, NotApplied},
		{Receipt{Session: 1, Seq: 3}, false, Unknown},
		{Receipt{Session: 3, Seq: 5}, true, Unknown},
		{Receipt{Session: 3, Seq: 6}, false, NotApplied},
		{Receipt{Session: 4, Seq: 1}, true, NotApplied},
	} {
		if got := results.Check(&test.receipt, test.retry); got != test.want {
			t.Errorf("the outcome of %+v is %d, expected %d", test, got, test.want)
		}
	}
}

func TestAColdRunKeepsItsChecksumsOverZerosThatCutABlock(t *testing.T) {
	blocks := make([]byte, 3*extent.BlockSize)
	blocks[0], blocks[extent.BlockSize] = 1, 2
	own := extent.List{{End: 100, Version: version(1, 1)}, {Start: 100, End: extent.Endless, Version: version(1, 2), Kind: extent.Zero}}
	cold := extent.Extent{End: 3 * extent.BlockSize, Version: version(1, 3), Kind: extent.Cold, Stripe: "a", Sums: extent.Sum(blocks, nil)}
	if got := RollForward(own, extent.List{cold}, version(1, 2))[0]; !reflect.DeepEqual(got, cold) {
		t.Errorf("the run is %+v, expected %+v", got, cold)
	}
}

func FuzzStoredValues(f *testing.F) {
	op, results := &Op{Changes: MergeChanges(1, 2, 1)}, new(Results)
	op.Number(version(2, 9), 100)
	state := State{Stable: version(2, 8), InSync: []ashlar.DiskID{1, 2}, Loss: 1, Life: 5}.Joined(version(2, 8)).Applied(op)
	if decoded, err := DecodeState(state.Encode()); err != nil || !reflect.DeepEqual(decoded, state) {
		f.Fatalf("%+v is decoded as %+v: %v", state, decoded, err)
	}
	receipt := Receipt{Session: 3, Seq: 9, Lowest: 7, Forgotten: 2}
	results.Add(receipt, op.Version)
	f.Add(state.Encode())
	f.Add(results.Encode())
	f.Add(receipt.Encode(op.Version))
	f.Fuzz(func(t *testing.T, stored string) {
		if s, err := DecodeState(stored); err == nil {
			if again, err := DecodeState(s.Encode()); err != nil || !reflect.DeepEqual(again, s) {
				t.Errorf("the state %+v changes to %+v: %v", s, again, err)
			}
		}
		if r, err := DecodeResults(stored); err == nil {
			if _, err := DecodeResults(r.Encode()); err != nil {
				t.Error(err)
			}
		}
		if r, v, err := DecodeReceipt(stored); err == nil {
			if again, w, err := DecodeReceipt(r.Encode(v)); err != nil || again != r || w != v {
				t.Errorf("the receipt %+v changes to %+v: %v", r, again, err)
			}
		}
	})
}
