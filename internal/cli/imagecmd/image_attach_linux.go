package imagecmd

import (
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"os/user"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/cli/command"
	"github.com/ashlarfs/ashlar/internal/cli/exit"
	"github.com/ashlarfs/ashlar/internal/monitor/table"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
	"github.com/ashlarfs/ashlar/internal/tools/attach"
)

func newImageAttachCmds(inv *command.Invocation) []*cobra.Command {
	serve := &cobra.Command{
		Use: attach.ServeCommand + " ID", Hidden: true, Args: command.Args(1, 1),
		Short: "run the server of an attached image",
		Long:  "\"ashlar image attach\" starts this command.\n\n" + exit.Help(exit.OK, exit.Failed, exit.Usage),
		RunE: onHost(func(c *cobra.Command, h *attach.Host, a []string) error {
			return h.Serve(c.Context(), a[0], slog.New(slog.NewTextHandler(inv.Err, nil)))
		}),
	}
	return []*cobra.Command{newImageAttachCmd(inv), newImageAttachmentsCmd(inv), newImageReattachCmd(inv), newImageDetachCmd(inv), serve}
}

// onHost passes this machine's attachments to a command.
func onHost(run func(*cobra.Command, *attach.Host, []string) error) func(*cobra.Command, []string) error {
	return func(c *cobra.Command, a []string) error {
		h, err := attach.Local()
		if err != nil {
			return err
		}
		return run(c, h, a)
	}
}

// attachmentInfo is the JSON form of an attachment.
type attachmentInfo struct {
	*attach.Attachment
	URI string `json:"uri"`
}

func attachmentInfoOf(a *attach.Attachment) attachmentInfo {
	return attachmentInfo{a, nbdURI(&net.UnixAddr{Net: "unix", Name: a.Socket}, a.Image, false)}
}

func newImageAttachCmd(inv *command.Invocation) *cobra.Command {
	var o attach.Options
	var owner string
	c := &cobra.Command{
		Use: "attach IMAGE", Short: "serve an image to this host's virtual machines",
		Long: `Starts an NBD server for an image or snapshot on a Unix socket, unless it is
already running. Different options replace a server that has no clients. The
attachment lasts until you detach it, delete the image or reboot. During the
first 15 minutes after a boot, the command waits for an unreachable cluster.

A process owns the image from its first write until it disconnects, or until its
host or server fails. Meanwhile, another process that writes gets I/O errors
until you restart it.

For live migration, attach the image on both hosts. The destination, a QEMU that
was started with -incoming, takes the image over with its first write. QEMU also
resumes a saved guest with -incoming, so attach with --unused before that.

The server runs as a systemd unit, which restarts it after a crash. Without
systemd it is a background process: run "ashlar image reattach" after a crash.

` + exit.Help(exit.OK, exit.Failed, exit.Usage, exit.NotFound, exit.Unavailable),
		Example: `  ashlar image attach vms/web --user libvirt-qemu
  ashlar image attach vms/web@monday --socket /run/monday.sock`,
		Args: command.Args(1, 1), ValidArgsFunction: CompleteImages(inv),
		RunE: onHost(func(c *cobra.Command, h *attach.Host, a []string) (err error) {
			o.Image, o.Cluster = a[0], inv.Cluster
			if o.UID, err = socketOwner(owner); err != nil {
				return err
			}
			o.OnBootWait = func(left time.Duration) {
				fmt.Fprintf(inv.Err, "the cluster does not respond yet; this host has just booted, so the command waits up to %v\n", left.Round(time.Second))
			}
			attached, err := h.Attach(c.Context(), o)
			if err != nil {
				return imageHint(err)
			}
			if attached.OldKey {
				fmt.Fprintf(inv.Err, "warning: the server of %s has clients, so it keeps its old key for now; it switches to %s at its next start: run `ashlar image reattach %[1]s`\n",
					attached.Image, ashlar.Printable(attached.Cluster))
			}
			info := attachmentInfoOf(attached)
			return inv.PrintResult(info, "attached %s at %s", info.Image, info.URI)
		}),
	}
	c.Flags().StringVar(&o.Socket, "socket", "", "path of the socket (default "+attach.DefaultDir+"/POOL/NAME.sock)")
	c.Flags().BoolVar(&o.ReadOnly, "read-only", false, "reject writes")
	c.Flags().BoolVar(&o.Unused, "unused", false, "fail if a client owns the image")
	c.Flags().BoolVar(&o.WriteThrough, "write-through", false, "make each write durable before it is acknowledged")
	c.Flags().StringVar(&owner, "user", "", "name or ID of the user who can connect, besides root (default: you)")
	return c
}

func socketOwner(name string) (int, error) {
	if name == "" {
		return os.Geteuid(), nil
	}
	if u, err := user.Lookup(name); err == nil {
		name = u.Uid
	}
	uid, err := strconv.ParseUint(name, 10, 31)
	if err != nil {
		return 0, cmderr.Usagef("invalid --user: this machine has no user %q", name)
	}
	return int(uid), nil
}

func newImageAttachmentsCmd(inv *command.Invocation) *cobra.Command {
	return &cobra.Command{
		Use: "attachments", Short: "list the images that are attached to this host",
		Long: `Lists this host's attachments and their client processes. A client is "reading"
until its first write, then "writing", and "fenced" once it has lost the image.
The JSON output also names each server's systemd unit or log file.

` + exit.Help(exit.OK, exit.Failed, exit.Usage),
		Example: "  ashlar image attachments\n  ashlar image attachments -json",
		Args:    command.Args(0, 0),
		RunE: onHost(func(_ *cobra.Command, h *attach.Host, _ []string) error {
			all, err := h.List()
			if err != nil {
				return err
			}
			return printAttachments(inv, all)
		}),
	}
}

func printAttachments(inv *command.Invocation, all []*attach.Attachment) error {
	if inv.JSON {
		infos := []attachmentInfo{}
		for _, a := range all {
			infos = append(infos, attachmentInfoOf(a))
		}
		return command.PrintJSON(inv.Out, infos)
	}
	t := table.New("image", "socket", "server", "clients")
	for _, a := range all {
		server := "running"
		if a.PID == 0 {
			server = "stopped"
		}
		var clients []string
		for _, c := range a.Clients {
			clients = append(clients, fmt.Sprintf("%s[%d] %s", c.Command, c.PID, c.State))
		}
		t.Add(a.Image, a.Socket, server, command.OrNone(strings.Join(clients, ", ")))
	}
	inv.PrintTable(t)
	return nil
}

const selectSocketUsage = "select only the attachment with this socket"

func newImageReattachCmd(inv *command.Invocation) *cobra.Command {
	var socket string
	c := &cobra.Command{
		Use: "reattach [IMAGE]", Short: "restart the servers of attached images",
		Long: `Restarts the NBD server of one attached image, or of all. Give the name under
which you attached it. Use the command after you have upgraded Ashlar, replaced
the key or resized the image. QEMU needs the option reconnect-delay, or
its guest gets I/O errors.

` + exit.Help(exit.OK, exit.Failed, exit.Usage, exit.NotFound, exit.Unavailable),
		Example: "  ashlar image reattach\n  ashlar image reattach vms/web",
		Args:    command.Args(0, 1), ValidArgsFunction: completeAttachments,
		RunE: onHost(func(c *cobra.Command, h *attach.Host, a []string) error {
			selected, err := selectAttachments(h, a, socket)
			if err == nil && len(selected) == 0 && (len(a) > 0 || socket != "") {
				return cmderr.Hintf(command.Failf(ashlar.NotExist, "this host has no such attachment"), "run `ashlar image attachments` to see the attachments")
			}
			for i, one := range selected {
				if err := h.Reattach(c.Context(), one, inv.Cluster); err != nil {
					for _, skipped := range selected[i+1:] {
						err = fmt.Errorf("%w; skipped %s", err, skipped.Image)
					}
					return err // a broken release must not stop the other guests too
				}
				inv.Sayf("reattached %s with %s", one.Image, one.Cluster)
			}
			return err
		}),
	}
	c.Flags().StringVar(&socket, "socket", "", selectSocketUsage)
	return c
}

func newImageDetachCmd(inv *command.Invocation) *cobra.Command {
	var socket string
	var force bool
	c := &cobra.Command{
		Use: "detach IMAGE", Short: "stop serving an image on this host",
		Long: `Stops the NBD server of an attached image. Give the name under which you attached
it. The command fails while a process uses the attachment, and succeeds if the
image is not attached.

` + exit.Help(exit.OK, exit.Failed, exit.Usage),
		Example: "  ashlar image detach vms/web\n  ashlar image detach vms/web --force",
		Args:    command.Args(1, 1), ValidArgsFunction: completeAttachments,
		RunE: onHost(func(c *cobra.Command, h *attach.Host, a []string) error {
			selected, err := selectAttachments(h, a, socket)
			switch {
			case err != nil:
				return err
			case len(selected) == 0:
				inv.Sayf("%s is not attached", a[0])
				return nil
			case len(selected) > 1: // they may belong to different clusters
				return cmderr.Hintf(cmderr.Usagef("%s is attached at %d sockets", a[0], len(selected)), "choose one with --socket; `ashlar image attachments` lists them")
			}
			if err := h.Detach(c.Context(), selected[0], force); err != nil {
				return err
			}
			inv.Sayf("detached %s", selected[0].Image)
			return nil
		}),
	}
	c.Flags().StringVar(&socket, "socket", "", selectSocketUsage)
	c.Flags().BoolVar(&force, "force", false, "detach even if a process uses the image")
	return c
}

// selectAttachments filters the attachments by an optional image and an optional socket.
func selectAttachments(h *attach.Host, image []string, socket string) ([]*attach.Attachment, error) {
	path, pathErr := filepath.Abs(socket)
	all, err := h.List()
	if socket != "" {
		err = errors.Join(err, pathErr)
	}
	return slices.DeleteFunc(all, func(a *attach.Attachment) bool {
		return len(image) > 0 && a.Image != admin.FullSource(image[0]) || socket != "" && a.Socket != path
	}), err
}

func completeAttachments(_ *cobra.Command, a []string, _ string) (images []string, _ cobra.ShellCompDirective) {
	if h, err := attach.Local(); err == nil && len(a) == 0 {
		all, _ := h.List() // after an error there is nothing to offer
		for _, one := range all {
			images = append(images, one.Image)
		}
	}
	return images, cobra.ShellCompDirectiveNoFileComp
}
