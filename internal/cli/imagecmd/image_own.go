package imagecmd

import (
	"context"
	"time"

	"github.com/spf13/cobra"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/cli/command"
	"github.com/ashlarfs/ashlar/internal/cli/exit"
	"github.com/ashlarfs/ashlar/internal/state"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
)

func newImageOwnCmd(inv *command.Invocation) *cobra.Command {
	auto := false
	c := &cobra.Command{
		Use: "own IMAGE [GATEWAY]", Short: "choose the gateway that owns an image",
		Long: `Makes GATEWAY the preferred owner of an image, or of a file (VOLUME:/path) that
an iSCSI target serves. The path through the owner is the shortest, because
other gateways forward writes to it. While a target serves the image, GATEWAY
owns it whenever possible. Initiators see no I/O errors during the move.

With --auto, the gateways distribute images automatically, and move a busy image
to a gateway that receives 90% of its commands.

` + exit.Help(exit.OK, exit.Failed, exit.Usage, exit.NotFound, exit.Unavailable),
		Example: "  ashlar image own disk1 n2\n  ashlar image own disk1 --auto",
		Args:    command.Args(1, 2), ValidArgsFunction: CompleteImages(inv),
		RunE: func(c *cobra.Command, a []string) error {
			if auto == (len(a) == 2) {
				return cmderr.Usagef("give either the name of a gateway or --auto, but not both")
			}
			to := ""
			if len(a) == 2 {
				to = a[1]
			}
			return WithImages(c.Context(), inv, func(s *client.Client) error { return runImageOwn(c.Context(), inv, s, admin.FullSource(a[0]), to) })
		},
	}
	c.Flags().BoolVar(&auto, "auto", false, "remove the preferred gateway and choose the owner automatically")
	return c
}

// ownerPollEvery is the pause between the checks whether a gateway has taken an image.
const ownerPollEvery = 100 * time.Millisecond

func runImageOwn(ctx context.Context, inv *command.Invocation, s *client.Client, source, to string) error {
	if err := s.SetImageOwner(ctx, source, to); err != nil {
		return err
	}
	if to == "" {
		inv.Sayf("the gateways now choose the owner of %s automatically", source)
		return nil
	}
	info, err := s.SourceInfo(ctx, source)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, command.CallTimeout)
	defer cancel()
	for {
		all, _, err := state.ImageOwners(ctx, s)
		if err != nil {
			return err
		}
		if o := all[info.UUID]; o.Gateway == to && o.Session != 0 {
			inv.Sayf("%s is owned by gateway %s", source, to)
			return nil
		}
		select {
		case <-time.After(ownerPollEvery):
		case <-ctx.Done():
			return cmderr.Hintf(command.Failf(ashlar.Timeout, "timed out: gateway %s has not taken over %s yet", to, source),
				"the gateway takes over the image when the gateway is reachable and a target serves the image; check `ashlar gateway list`")
		}
	}
}
