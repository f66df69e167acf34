package filetest

import (
	"context"

	"github.com/ashlarfs/ashlar/internal/master/meta"
)

// state implements delegation.State.
type state struct{ c *Cluster }

func (s state) Read(f func(meta.Tx) error) error {
	s.c.mu.Lock()
	defer s.c.mu.Unlock()
	return f(&s.c.tx)
}

func (s state) Change(_ context.Context, f func(meta.Tx, *meta.Env) (string, error)) error {
	return s.Read(func(tx meta.Tx) error {
		defer s.c.commit()
		_, err := f(tx, &meta.Env{})
		return err
	})
}
