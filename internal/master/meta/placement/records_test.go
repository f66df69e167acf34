package placement

import (
	"reflect"
	"testing"

	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/wire"
)

func TestANodeRecordOfVersion1IsRead(t *testing.T) {
	n := &Node{ID: 3, Name: "n3", UUID: wire.UUID{3}, Addr: "10.0.0.3:9500", Incarnation: 7, Process: 9, Session: 11, Up: true, Fenced: 5}
	now := key.Encode(n)
	old := append([]byte(nil), now[:len(now)-8]...)
	old[0] = 1
	var got Node
	if err := key.Decode(old, &got); err != nil {
		t.Fatal(err)
	}
	want := *n
	want.Process = 0 // version 1 had none: its death is not proven
	if got != want {
		t.Fatalf("got %+v, want %+v", got, want)
	}
	now[0] = 3
	if err := key.Decode(now, &got); err == nil {
		t.Fatal("a record of a later version was taken")
	}
}

func TestADiskRecordOfVersion2IsRead(t *testing.T) {
	d := &Disk{ID: 3, UUID: wire.UUID{3}, Node: 2, Path: "/srv", Owner: 7, Damaged: 5, Why: "5 damaged blocks", Life: wire.Life{N: 4, Nonce: 9}, Accepted: true}
	now := key.Encode(d)
	old := append([]byte(nil), now[:len(now)-9]...)
	old[0] = 2
	var got Disk
	if err := key.Decode(old, &got); err != nil {
		t.Fatal(err)
	}
	want := *d
	want.Life, want.Accepted = wire.Life{}, false // how often it was opened tells its age
	if !reflect.DeepEqual(got, want) {
		t.Fatalf("got %+v, want %+v", got, want)
	}
	if again := (&wire.DiskInfo{Owner: 8, Life: wire.Life{N: 1, Nonce: 1}}); got.older(again) {
		t.Error("a disk that was opened again counts as older")
	}
	if image := (&wire.DiskInfo{Owner: 6, Life: wire.Life{N: 1, Nonce: 1}}); !got.older(image) {
		t.Error("a disk that was opened less often does not count as older")
	}
}
