package client

import (
	"context"
	"sync"
	"testing"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/volume/file/filetest"
)

func TestAFailedSnapshotOfATreeLeavesNothingBehind(t *testing.T) {
	// Each function sees the requests of a snapshot. It also gets another client, and the snapshot's cancel.
	for name, fault := range map[string]func(other *Volume, cancel func()) func(op string) error{
		"it is canceled": func(_ *Volume, cancel func()) func(string) error {
			return func(op string) error {
				if op == "Clone" {
					cancel()
				}
				return nil
			}
		},
		"a directory is already read-only": func(*Volume, func()) func(string) error {
			return func(op string) error {
				if op == "Rename" {
					return ashlar.Quota
				}
				return nil
			}
		},
		"an abandoned request arrives late": func(other *Volume, _ func()) func(string) error {
			late := sync.OnceValue(func() error {
				trees, err := other.SnapshotLeftovers("home")
				if err != nil {
					return err
				}
				return other.WriteFile(trees[0]+"/late", nil, 0o600)
			})
			return func(op string) error {
				switch op {
				case "Clone":
					return ashlar.Quota
				case "Remove":
					return late()
				}
				return nil
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			c, user := filetest.New(), ashlar.Cred{UID: 1000, GID: 1000}
			v, cl := newVolume(c), c.Client()
			ok(t, v.Mkdir("home", 0o777))
			ok(t, v.Chmod("home", 0o777))
			v = v.WithCred(user)
			ok(t, v.MkdirAll("home/src/deep", 0o755))
			ok(t, v.WriteFile("home/src/deep/file", []byte("1"), 0o644))
			ok(t, v.Chmod("home/src/deep", 0o555))
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			failing := openVolume(c, cl).WithCred(user).WithContext(ctx)
			cl.SetFault(fault(v, cancel))
			err := failing.Snapshot("home/src", "home/dst", nil)
			if left, lerr := v.SnapshotLeftovers("home"); err == nil || lerr != nil || len(left) > 0 {
				t.Errorf("the snapshot ended with %v, and left %v: %v", err, left, lerr)
			}
		})
	}
}
