package service

import (
	"testing"

	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/gateway/iscsi/iscsitest"
)

// BenchmarkWrite4K writes through the gateway that has the image, and through another.
func BenchmarkWrite4K(b *testing.B) {
	w := newWorld()
	w.image("default/a", 8<<20)
	w.change(b, addTarget(admin.LUN{Number: 1, Source: "default/a"}))
	var addrs []string
	for _, name := range []string{"n1", "n2"} {
		_, _, addr := w.start(b, name)
		addrs = append(addrs, addr)
		do(b, login(b, addr, iscsitest.Options{Target: disk1}), 1, 0, nil, 0, 0, 0, 0, 0, 0)
	}
	for i, path := range []string{"active", "other"} {
		b.Run(path, func(b *testing.B) {
			c := login(b, addrs[i], iscsitest.Options{Target: disk1})
			block := make([]byte, 4096)
			do(b, c, 1, 0, nil, 0, 0, 0, 0, 0, 0)
			for b.Loop() {
				if r := do(b, c, 1, 0, block, 0x2a, 0, 0, 0, 0, 0, 0, 0, 8, 0); r.Status != 0 {
					b.Fatalf("%+v", r)
				}
			}
		})
	}
}
