package backupcmd

import (
	"context"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/backup/stream"
	"github.com/ashlarfs/ashlar/internal/cli/command"
	"github.com/ashlarfs/ashlar/internal/cli/exit"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
)

// NewReceive returns `ashlar receive`.
func NewReceive(inv *command.Invocation) *cobra.Command {
	var local, token, image bool
	var o stream.ReceiveOptions
	c := &cobra.Command{
		Use: "receive TARGET", Short: "update a volume or image from a stream",
		Long: `Reads a stream of "ashlar send" from standard input and applies it to TARGET, a
volume or an image. It then takes a snapshot with the name of the sent one. Read
the copy through that snapshot: a volume itself changes during a transfer.

A full stream needs an empty volume, or the name of a new image. A stream of
changes needs a target that is unchanged since the older snapshot. A volume must
have received that snapshot. Repeat an interrupted transfer to resume it. It
fails if another client changes the volume before it ends. Concatenated streams
are applied in order.

A full stream can also be unpacked into a new or empty directory VOLUME:/PATH,
or with --local into a directory or a raw file on this Linux machine. Unpacking
cannot resume, and the copy cannot receive changes later.

` + exit.Help(exit.OK, exit.Failed, exit.Usage, exit.NotFound, exit.Unavailable),
		Example: `  ashlar receive copy < main.stream
  ashlar receive copy --token
  ashlar receive --local disk1.raw < disk1.stream`,
		Args: command.Args(1, 1),
		RunE: func(c *cobra.Command, a []string) error {
			ctx, target := c.Context(), a[0]
			if token {
				return inv.Session(ctx, func(cl *client.Client) error { return printResumeToken(ctx, inv, cl, target, image) })
			}
			src, err := stream.NewReader(inv.In)
			if err != nil {
				return err
			}
			if local || strings.Contains(target, ":") {
				return unpack(ctx, inv, src, target, local)
			}
			return inv.Session(ctx, func(cl *client.Client) (err error) {
				for src != nil && err == nil {
					if err = receive(ctx, inv, cl, src, target, o); err == nil {
						src, err = src.Next(ctx)
					}
				}
				return err
			})
		},
	}
	c.Flags().BoolVar(&local, "local", false, "write to this machine instead of a cluster")
	c.Flags().BoolVar(&o.KeepDiverged, "keep-diverged", false, "if the target has changed, keep its state in a snapshot and roll it back")
	c.Flags().BoolVar(&token, "token", false, "read no stream, and print the token for \"ashlar send --resume\"")
	c.Flags().BoolVar(&image, "image", false, "with --token: TARGET is an image")
	return c
}

// unpack writes a full stream to a target that cannot receive changes.
func unpack(ctx context.Context, inv *command.Invocation, src *stream.Reader, target string, local bool) error {
	if err := restoreStream(ctx, inv, src, target, local, stream.RestoreOptions{}); err != nil {
		return err
	}
	next, err := src.Next(ctx)
	if next != nil {
		return cmderr.Hintf(fmt.Errorf("cannot apply the next stream, of snapshot %q: %s has only the first stream, and cannot receive changes", next.Header().To.Name, target),
			"receive the streams into a volume or an image instead")
	}
	return err
}

func printResumeToken(ctx context.Context, inv *command.Invocation, c *client.Client, target string, image bool) error {
	at, err := stream.ResumePosition(ctx, c, target, image)
	if err != nil {
		return err
	}
	if inv.JSON {
		return command.PrintJSON(inv.Out, map[string]string{"token": at.String()})
	}
	_, err = fmt.Fprintln(inv.Out, at)
	return err
}

func receive(ctx context.Context, inv *command.Invocation, c *client.Client, src stream.Source, target string, o stream.ReceiveOptions) error {
	h, receive := src.Header(), stream.ReceiveVolume
	if h.Image {
		receive = stream.ReceiveImage
	}
	bar := command.NewBar(inv, "receiving", 0, true)
	result, err := receive(ctx, c, stream.Observe(src, func(r *stream.Record) { bar.Add(len(r.Data)) }), target, o)
	bar.Done(err)
	switch {
	case err != nil:
		return err
	case inv.JSON:
		return command.PrintJSON(inv.Out, struct {
			Snapshot string `json:"snapshot"`
			stream.Received
		}{h.To.Name, result})
	case result.Existed:
		inv.Sayf("%s already has snapshot %q", target, h.To.Name)
		return nil
	case result.Diverged != "":
		inv.Sayf("kept the changes of %s in snapshot %s", target, result.Diverged)
	}
	inv.Sayf("received snapshot %q into %s", h.To.Name, target)
	if len(h.Buckets) > 0 {
		inv.Sayf("the volume has copies of S3 buckets; when you stop receiving, serve them with: ashlar bucket restore %s:", target)
	}
	return nil
}
