package imagebench

import (
	"testing"
	"time"
)

func TestLatenciesAreToldToThreePerCent(t *testing.T) {
	for ns := uint64(1); ns < 1<<40; ns += ns/7 + 1 {
		b := bucketOf(ns)
		if top := bucketTop(b); top < ns || float64(top) > float64(ns)*1.032 || b > 0 && bucketTop(b-1) >= ns {
			t.Fatalf("%d ns is in bucket %d, up to %d", ns, b, top)
		}
	}
	var l histogram
	for i := range 1000 {
		l.add(time.Duration(i+1) * time.Microsecond)
	}
	for q, want := range map[float64]float64{0.5: 500e3, 0.99: 990e3, 1: 1000e3} {
		if got := float64(l.quantile(q)); got < want || got > want*1.04 {
			t.Errorf("%v: %v, want %v", q, got, want)
		}
	}
}
