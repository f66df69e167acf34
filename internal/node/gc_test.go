package node

import "testing"

func TestANodeThatUsesMuchMemoryLetsLessGarbageGather(t *testing.T) {
	for live, want := range map[uint64]int{0: 100, 128 << 20: 100, 160 << 20: 80, 256 << 20: 50, 64 << 30: 50} {
		if got := garbagePercent(live); got != want {
			t.Errorf("%d bytes in use: %d %%, want %d", live, got, want)
		}
	}
}
