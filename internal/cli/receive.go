package cli

import (
	"context"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/backup/stream"
)

func newReceiveCmd(g *global) *cobra.Command {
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

` + exits(exitOK, exitFailed, exitUsage, exitNotFound, exitUnavailable),
		Example: `  ashlar receive copy < main.stream
  ashlar receive copy --token
  ashlar receive --local disk1.raw < disk1.stream`,
		Args: args(1, 1),
		RunE: func(c *cobra.Command, a []string) error {
			ctx, target := c.Context(), a[0]
			if token {
				return g.session(ctx, func(cl *client.Client) error { return g.printResumeToken(ctx, cl, target, image) })
			}
			src, err := stream.NewReader(g.In)
			if err != nil {
				return err
			}
			if local || strings.Contains(target, ":") {
				return g.unpack(ctx, src, target, local)
			}
			return g.session(ctx, func(cl *client.Client) (err error) {
				for src != nil && err == nil {
					if err = g.receive(ctx, cl, src, target, o); err == nil {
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
func (g *global) unpack(ctx context.Context, src *stream.Reader, target string, local bool) error {
	if err := g.restoreStream(ctx, src, target, local, stream.RestoreOptions{}); err != nil {
		return err
	}
	next, err := src.Next(ctx)
	if next != nil {
		return hintf(fmt.Errorf("cannot apply the next stream, of snapshot %q: %s has only the first stream, and cannot receive changes", next.Header().To.Name, target),
			"receive the streams into a volume or an image instead")
	}
	return err
}

func (g *global) printResumeToken(ctx context.Context, c *client.Client, target string, image bool) error {
	at, err := stream.ResumePosition(ctx, c, target, image)
	if err != nil {
		return err
	}
	if g.json {
		return printJSON(g.Out, map[string]string{"token": at.String()})
	}
	_, err = fmt.Fprintln(g.Out, at)
	return err
}

func (g *global) receive(ctx context.Context, c *client.Client, src stream.Source, target string, o stream.ReceiveOptions) error {
	h, receive := src.Header(), stream.ReceiveVolume
	if h.Image {
		receive = stream.ReceiveImage
	}
	bar := newBar(g, "receiving", 0, true)
	result, err := receive(ctx, c, stream.Observe(src, func(r *stream.Record) { bar.add(len(r.Data)) }), target, o)
	bar.done(err)
	switch {
	case err != nil:
		return err
	case g.json:
		return printJSON(g.Out, struct {
			Snapshot string `json:"snapshot"`
			stream.Received
		}{h.To.Name, result})
	case result.Existed:
		g.sayf("%s already has snapshot %q", target, h.To.Name)
		return nil
	case result.Diverged != "":
		g.sayf("kept the changes of %s in snapshot %s", target, result.Diverged)
	}
	g.sayf("received snapshot %q into %s", h.To.Name, target)
	if len(h.Buckets) > 0 {
		g.sayf("the volume has copies of S3 buckets; when you stop receiving, serve them with: ashlar bucket restore %s:", target)
	}
	return nil
}
