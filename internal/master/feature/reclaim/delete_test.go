package reclaim

import (
	"slices"
	"testing"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/kv"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
)

func TestWhatComesIntoTheQueueOfDeletionsIsNoted(t *testing.T) {
	var d recentDeletions
	layer := func(n uint64) ashlar.LayerID { return ashlar.InPartition[ashlar.LayerID](key.VolumePartition, n) }
	d.record([]kv.Op{
		{Key: key.Deletion(layer(9)), Value: []byte{1}}, {Key: key.Orphan(4), Value: []byte{1}},
		{Key: key.Deletion(layer(3)), Value: []byte{1}}, {Key: key.Deletion(layer(9)), Value: []byte{1}},
		{Key: key.Deletion(layer(5)), Delete: true},
	})
	if got, all := d.take(); !slices.Equal(got, []ashlar.LayerID{layer(3), layer(9)}) || all {
		t.Errorf("noted %v, and more: %v", got, all)
	}
	if got, all := d.take(); len(got) > 0 || all {
		t.Errorf("noted %v again", got)
	}
	for n := range uint64(recentMax + 1) {
		d.record([]kv.Op{{Key: key.Deletion(layer(n)), Value: []byte{1}}})
	}
	if got, all := d.take(); len(got) != recentMax || !all {
		t.Errorf("noted %d of %d, and more: %v", len(got), recentMax+1, all)
	}
}
