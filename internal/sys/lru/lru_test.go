package lru

import "testing"

func TestAUsedKeyStaysWhileOthersAreEvicted(t *testing.T) {
	c := New[int, int](100)
	for key := range 1000 {
		c.Put(key, -key, 10)
		if _, ok := c.Get(0); !ok {
			t.Fatalf("key 0 was evicted by key %d", key)
		}
	}
	if n := len(c.recent) + len(c.older); n > 10 {
		t.Errorf("%d values of size 10 remain in a cache of size 100", n)
	}
	if v, ok := c.Get(999); !ok || v != -999 {
		t.Errorf("the newest key has the value %d, %v", v, ok)
	}
}
