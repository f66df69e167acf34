package main

import (
	"testing"
	"time"
)

func TestQuantilesAreOfTheSortedDurations(t *testing.T) {
	l := latencies{5, 1, 3, 2, 4}
	for _, c := range []struct {
		q    float64
		want time.Duration
	}{{0, 1}, {0.5, 3}, {0.99, 5}, {1, 5}} {
		if got := l.at(c.q); got != c.want {
			t.Errorf("quantile %v is %v, want %v", c.q, got, c.want)
		}
	}
}
