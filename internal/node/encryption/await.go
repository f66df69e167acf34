package encryption

import (
	"context"
	"fmt"
	"os"
	"time"

	"github.com/ashlarfs/ashlar/internal/config"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// retryEvery is the pause between two attempts of a node that waits.
const retryEvery = time.Second

// await calls check until it succeeds or ctx ends. It reports each new reason for waiting.
func await(ctx context.Context, report func(error), check func() error) error {
	for last := ""; ; {
		err := check()
		if err == nil {
			return nil
		}
		if err.Error() != last {
			last = err.Error()
			report(err)
		}
		if !clock.Sleep(ctx, clock.Real, retryEvery) {
			return ctx.Err()
		}
	}
}

// AwaitUnlocked waits until no path is locked. It fails only if ctx ends.
func (m Machine) AwaitUnlocked(ctx context.Context, report func(error), paths func() []string) error {
	return await(ctx, report, func() error {
		all := paths()
		for _, path := range all {
			_, _ = os.Stat(path + "/.") // triggers an automount
		}
		return m.CheckUnlocked(all...)
	})
}

// AwaitRequirement waits while the cluster requires encryption, and the node's data directory, secret
// file or swap space lacks it. Disks and catalogs are checked when they are opened. It fails only if
// ctx ends.
//
// ask returns the leader's settings, or fails quickly. A node that has run before without the requirement
// does not ask.
func (g *Guard) AwaitRequirement(ctx context.Context, report func(error), ask func(context.Context) (wire.EncryptionSettings, error)) error {
	c := g.conf()
	_, statErr := os.Stat(config.MastersFile(c.Data))
	settings, isNew := *g.settings.Load(), statErr != nil
	if !settings.Required && !isNew {
		return nil
	}
	return await(ctx, report, func() error {
		if s, err := ask(ctx); err == nil {
			settings = s
			g.settings.Store(&s)
		}
		if !settings.Required {
			return nil
		}
		if err := g.machine.CheckKeyStorage(c.Data, c.SecretFile); err != nil {
			return fmt.Errorf("%w; encrypt it, or run `ashlar encryption require off --force`;"+
				" if no other master can start, delete %s and restart the node", err, settingsFile(c.Data))
		}
		return nil
	})
}
