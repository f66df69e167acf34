package nfs

import (
	"encoding/binary"
	"testing"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/volume/file/filetest"
	"github.com/ashlarfs/ashlar/internal/wire"
)

func TestAnExclusiveCreateLeavesTimesThatAreRightAndIdentifyIt(t *testing.T) {
	var v, other createVerifier
	for k := range uint64(10_000) {
		binary.BigEndian.PutUint64(v[:], k)
		binary.BigEndian.PutUint64(other[:], k+1)
		now := int64(1_800_000_000*time.Second) + int64(k)*7919
		a := ashlar.Attr{Type: ashlar.TypeFile}
		a.Atime, a.Mtime = v.times(now)
		early, late := time.Duration(now-a.Atime), time.Duration(a.Mtime-now)
		if early < 0 || early > 68*time.Millisecond || late < 0 || late > 263*time.Microsecond {
			t.Fatalf("the access time is %v early, and the modification time %v late", early, late)
		}
		if !v.created(&a) || other.created(&a) {
			t.Fatalf("verifier %d matches its file: %v; the next one does: %v", k, v.created(&a), other.created(&a))
		}
	}
}

func TestAnExclusiveCreateOfAGatewayWithAWrongClockIsRecognized(t *testing.T) {
	s := newSetting(t)
	p := s.client("one", 0)
	m := &wire.Make{Parent: filetest.Root, Name: "f", Type: ashlar.TypeFile, Mode: 0o666, Exclusive: true}
	m.SetTimes(createVerifier{3: 5, 7: 7}.times(int64(5 * time.Second)))
	if _, err := s.mount.Make(t.Context(), superuser, m); err != nil {
		t.Fatal(err)
	}
	retry := opOf(18, 0, 3, 0, uint64(0), "o", 1, createExclusive41, uint64(5<<32|7), bitmap{}, "", claimNull, "f")
	r := p.do(putFH(p.at()), retry).want(22, ok).want(18, ok)
	r.Fixed(16 + 20 + 4)
	if set, _ := readBitmap(&r.Reader); !set.has(attrAccessed) || !set.has(attrModified) {
		t.Errorf("the client is not told to reset the times: %x", set)
	}
}
