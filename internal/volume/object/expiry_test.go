package object

import (
	"errors"
	"testing"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
)

func TestAnExpiredReferenceIsNotUsed(t *testing.T) {
	t.Parallel()
	f := newFakes(t, 1, 1)
	s, valid, expired := f.store(t), ref(testChunk), ref(testChunk)
	p := make([]byte, ashlar.BlockSize)
	if err := s.WriteAt(t.Context(), valid, p, 0, 0); err != nil {
		t.Fatal(err)
	}
	expired.Expires = clock.Real.Now()
	before := f.nodes[0].calls.Load()
	_, dataErr := s.Data(t.Context(), expired, 0, 1)
	for name, err := range map[string]error{
		"read":    s.ReadAt(t.Context(), expired, p, 0),
		"write":   s.WriteAt(t.Context(), expired, p, 0, 0),
		"sync":    s.Sync(t.Context(), expired, 1),
		"copy to": s.Copy(t.Context(), valid, 0, expired, 0, 1),
		"data":    dataErr,
	} {
		if !errors.Is(err, ashlar.WrongGeneration) {
			t.Errorf("%s: %v", name, err)
		}
	}
	if err := s.Copy(t.Context(), expired, 0, valid, 0, 1); !errors.Is(err, ashlar.Unsupported) {
		t.Errorf("copy from: %v", err)
	}
	if s.StartRead(expired, p, 0, func(error) {}) {
		t.Error("a read was started")
	}
	if n := f.nodes[0].calls.Load() - before; n > 0 {
		t.Errorf("%d requests were sent", n)
	}
}
