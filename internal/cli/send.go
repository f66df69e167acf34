package cli

import (
	"errors"
	"os"
	"strings"

	"github.com/spf13/cobra"
	"golang.org/x/term"

	"github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/backup/stream"
)

func newSendCmd(g *global) *cobra.Command {
	var image bool
	c := &cobra.Command{
		Use: "send SOURCE@SNAPSHOT", Short: "write a snapshot of a volume or image as a stream",
		Long: `Writes a whole snapshot to standard output as a stream with checksums. SOURCE is
a volume, or an image with --image. "ashlar receive" reads the stream. The
stream is neither compressed nor encrypted.

Old versions of S3 objects, and S3 keys that are not paths, are in no snapshot.

` + exits(exitOK, exitFailed, exitUsage, exitNotFound, exitUnavailable),
		Example: `  ashlar send main@monday | ssh site-b ashlar receive main:/copy
  ashlar send --image disk1@monday > disk1.stream`,
		Args: args(1, 1),
		RunE: func(c *cobra.Command, a []string) error {
			source, snapshot, _ := strings.Cut(a[0], "@")
			if source == "" || snapshot == "" {
				return usagef("expected SOURCE@SNAPSHOT, not %q", a[0])
			}
			if f, ok := g.Out.(*os.File); ok && term.IsTerminal(int(f.Fd())) {
				return usagef("the stream is binary; redirect the output to a file or a pipe")
			}
			ctx := c.Context()
			send := func(src stream.Source) error {
				bar := newBar(g, "sending", 0, true)
				err := stream.Write(ctx, g.Out, stream.Observe(src, func(r *stream.Record) { bar.add(len(r.Data)) }), stream.Position{})
				bar.done(err)
				return err
			}
			return g.session(ctx, func(cl *client.Client) error {
				if image {
					src, err := stream.OpenImage(ctx, cl, source, "", snapshot)
					if err != nil {
						return err
					}
					return errors.Join(send(src), src.Close(ctx))
				}
				src, err := stream.OpenVolumeSnapshot(ctx, cl, source, stream.Snapshot{Name: snapshot})
				if err != nil {
					return err
				}
				return send(src)
			})
		},
	}
	c.Flags().BoolVar(&image, "image", false, "SOURCE is an image")
	return c
}

func newReceiveCmd(g *global) *cobra.Command {
	var local bool
	c := &cobra.Command{
		Use: "receive TARGET", Short: "create a directory tree or an image from a stream",
		Long: `Reads a stream of "ashlar send" from standard input, verifies its checksums and
writes its contents to TARGET.

` + restoreTargetHelp + "\n\n" + exits(exitOK, exitFailed, exitUsage, exitNotFound, exitUnavailable),
		Example: `  ashlar receive main:/copy < main.stream
  ashlar receive --local disk1.raw < disk1.stream`,
		Args: args(1, 1),
		RunE: func(c *cobra.Command, a []string) error {
			src, err := stream.NewReader(g.In)
			if err != nil {
				return err
			}
			return g.restoreStream(c.Context(), src, a[0], local)
		},
	}
	c.Flags().BoolVar(&local, "local", false, "write to this machine instead of a cluster")
	return c
}
