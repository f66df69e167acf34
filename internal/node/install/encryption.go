package install

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/ashlarfs/ashlar/internal/config"
	"github.com/ashlarfs/ashlar/internal/node/encryption"
	"github.com/ashlarfs/ashlar/internal/plumbing"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
	"github.com/ashlarfs/ashlar/internal/sys/parallel"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// rulesTimeout limits the wait for the masters. A client file must also work while no node is running.
const rulesTimeout = 2 * time.Second

// checkEncryption refuses to store the node's keys without the encryption that the cluster requires.
func (o *Config) checkEncryption(ctx context.Context, s *config.Serve, secretFile string) error {
	if required, err := o.requiresEncryption(ctx, s); !required || err != nil {
		return err
	}
	if err := encryption.ThisMachine().CheckKeyStorage(s.Data, secretFile); err != nil {
		return cmderr.Hintf(fmt.Errorf("cannot install the node: %w", err), "prepare this machine as docs/tutorials/encryption.md shows, and run the command again")
	}
	return nil
}

func (o *Config) requiresEncryption(ctx context.Context, s *config.Serve) (bool, error) {
	switch {
	case o.Joiner != nil:
		rules, err := o.Joiner.Rules(ctx)
		return rules.EncryptionRequired, err
	case o.Join == "":
		return false, nil
	}
	c, err := connect(o.Join)
	if err != nil {
		return false, err
	}
	defer c.Close()
	return slices.Contains(parallel.Map(ctx, rulesTimeout, config.AppendAddrs(nil, s.Masters), func(ctx context.Context, addr string) bool {
		var rules wire.JoinRules
		return plumbing.Wire(c).Ask(ctx, addr, &wire.GetJoinRules{}, &rules) == nil && rules.EncryptionRequired
	}), true), nil
}
