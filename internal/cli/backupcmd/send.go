package backupcmd

import (
	"errors"
	"fmt"
	"os"
	"strings"

	"github.com/spf13/cobra"
	"golang.org/x/term"

	"github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/backup/stream"
	"github.com/ashlarfs/ashlar/internal/cli/command"
	"github.com/ashlarfs/ashlar/internal/cli/exit"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
)

// NewSend returns `ashlar send`.
func NewSend(inv *command.Invocation) *cobra.Command {
	var image, filesOnly bool
	var from, token string
	c := &cobra.Command{
		Use: "send SOURCE@SNAPSHOT", Short: "write a snapshot of a volume or image as a stream",
		Long: `Writes a snapshot to standard output as a stream with checksums. SOURCE is a
volume, or an image with --image. With --from, the stream has only the changes
since an older snapshot. "ashlar receive" reads the stream. The stream is
neither compressed nor encrypted.

` + exit.Help(exit.OK, exit.Failed, exit.Usage, exit.NotFound, exit.Unavailable),
		Example: `  ashlar send main@monday | ssh site-b ashlar receive copy
  ashlar send main@tuesday --from monday | ssh site-b ashlar receive copy
  ashlar send --image disk1@monday > disk1.stream`,
		Args: command.Args(1, 1),
		RunE: func(c *cobra.Command, a []string) error {
			source, snapshot, _ := strings.Cut(a[0], "@")
			if source == "" || snapshot == "" {
				return cmderr.Usagef("expected SOURCE@SNAPSHOT, not %q", a[0])
			}
			if f, ok := inv.Out.(*os.File); ok && term.IsTerminal(int(f.Fd())) {
				return cmderr.Usagef("the stream is binary; redirect the output to a file or a pipe")
			}
			start, err := stream.ParsePosition(token)
			if err != nil {
				return err
			}
			ctx, from := c.Context(), strings.TrimPrefix(from, source+"@")
			send := func(src stream.Source) error {
				bar := command.NewBar(inv, "sending", 0, true)
				err := stream.Write(ctx, inv.Out, stream.Observe(src, func(r *stream.Record) { bar.Add(len(r.Data)) }), start)
				bar.Done(err)
				return err
			}
			return inv.Session(ctx, func(cl *client.Client) error {
				if image {
					src, err := stream.OpenImage(ctx, cl, source, from, snapshot)
					if err != nil {
						return err
					}
					return errors.Join(send(src), src.Close(ctx))
				}
				src, err := stream.OpenVolume(ctx, cl, source, from, snapshot)
				if err != nil {
					return err
				}
				if lacks := src.Warnings(); len(lacks) > 0 && !filesOnly {
					return errors.Join(cmderr.Hintf(fmt.Errorf("cannot send all of %s: %s", a[0], strings.Join(lacks, "; ")), "to accept a stream with only the files, add --files-only"), src.Close(ctx))
				}
				return errors.Join(send(src), src.Close(ctx))
			})
		},
	}
	c.Flags().BoolVar(&image, "image", false, "SOURCE is an image")
	c.Flags().BoolVar(&filesOnly, "files-only", false, "accept a stream without the versions, locks and settings of buckets, if those cannot be read")
	c.Flags().StringVar(&from, "from", "", "send only the changes since this snapshot")
	c.Flags().StringVar(&token, "resume", "", "omit what the target has, as the output of \"ashlar receive --token\" says")
	return c
}
