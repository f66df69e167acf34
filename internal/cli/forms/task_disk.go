package forms

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/cli/command"
	"github.com/ashlarfs/ashlar/internal/cli/iscsicmd"
	"github.com/ashlarfs/ashlar/internal/config"
	"github.com/ashlarfs/ashlar/internal/monitor/console"
	"github.com/ashlarfs/ashlar/internal/siteconfig/schema"
	"github.com/ashlarfs/ashlar/internal/state"
	"github.com/ashlarfs/ashlar/internal/sys/lazyregexp"
)

// diskName matches the names that are valid for an image and at the end of an iSCSI name.
var diskName = lazyregexp.New(`^[a-z0-9][a-z0-9.-]{0,62}$`)

func (t *task) askDisk(context.Context) (*console.Questions, error) {
	pool := console.Question{Key: "pool", Label: "Pool", Control: console.Hidden, Default: state.DefaultPool, Choices: poolChoices(&choiceLookup{Call: console.Call{Status: t.Status}}).Choices}
	if len(pool.Choices) > 0 && !slices.Contains(pool.Choices, console.Choice{Value: pool.Default}) {
		pool.Default = pool.Choices[0].Value
	}
	if len(pool.Choices) > 1 {
		pool.Control = console.Menu
	}
	return &console.Questions{
		Intro: "Creates an empty virtual disk (an image), and serves it to one host by iSCSI.", Button: "Create the disk",
		List: []console.Question{
			{Key: "name", Label: "Name of the disk", Example: "web1-data", Required: true},
			{Key: "size", Label: "Size", Default: "100GiB", Required: true, Help: "The disk uses space only for the data that the host writes."},
			{
				Key: "host", Label: "Host", Example: "10.0.0.50", Required: true,
				Help: "The IP address of the host. If it connects from several addresses, put commas between them. You can also enter its initiator name (iqn.…).",
			},
			pool, {Key: "existing", Label: "Give the host the existing disk, with its data", Control: console.Checkbox, OnError: true},
		},
	}, t.needGateway("iSCSI")
}

func (t *task) planDisk(ctx context.Context) error {
	name := t.Answers["name"]
	if !diskName.MatchString(name) {
		return wrongf("name", "Use up to 63 lowercase letters, digits, dots and dashes, and begin with a letter or digit.")
	}
	bytes, err := config.ParseSize(t.Answers["size"])
	if err != nil || bytes < 1<<20 || bytes%512 != 0 {
		return wrongf("size", "Enter a size with a unit, such as 100GiB or 2TiB.")
	}
	// The cluster's ID keeps the name unique for a host that uses several clusters.
	want := admin.Target{Name: fmt.Sprintf("iqn.2026-01.org.ashlar.%.8s:%s", t.Status.Cluster, name)}
	if err := schema.Allow(&want.ACL, t.list("host")); err != nil || want.ACL.Empty() {
		return wrongf("host", "Enter an IP address such as 10.0.0.50, or an initiator name that begins with iqn. Host names do not work.")
	}
	image := t.Answers["pool"] + "/" + name
	t.plan.Done, t.plan.Page, t.plan.PageName = "The disk "+name+" is ready", "/target?name="+want.Name, "Show the target"
	t.plan.Finish = func(ctx context.Context, _ string) (out []console.Instruction, err error) {
		err = iscsicmd.OnTargets(ctx, t.inv, func(ctx context.Context, c iscsicmd.Targets) error {
			info, err := iscsicmd.DescribeTarget(ctx, c, want.Name)
			if err != nil {
				return err
			}
			floating, _, err := admin.ReadAddresses(ctx, c)
			if err == nil {
				out, err = initiatorInstructions(info, portalsFor(t.list("host")[0], info.Portals, floating, t.Gateways))
			}
			return err
		})
		return out, err
	}
	return iscsicmd.OnTargets(ctx, t.inv, func(ctx context.Context, c iscsicmd.Targets) error { return t.planTarget(ctx, c, &want, image, bytes) })
}

func (t *task) planTarget(ctx context.Context, c iscsicmd.Targets, want *admin.Target, image string, bytes uint64) error {
	all, err := c.Read(ctx)
	if err != nil {
		return err
	}
	info, err := c.Client.Image(ctx, image)
	if err != nil && !errors.Is(err, ashlar.NotExist) {
		return err
	}
	for _, other := range all.List {
		serves := slices.ContainsFunc(other.LUNs, func(l admin.LUN) bool { return l.Source == image })
		switch {
		case other.Name != want.Name && !serves:
		case other.Name == want.Name && serves && info != nil && info.Size == bytes && iscsicmd.DescribeACL(&other.ACL) == iscsicmd.DescribeACL(&want.ACL):
			t.keep("The disk exists, with its data, and this host can use it")
			return nil
		default:
			return wrongf("name", "This name is in use by the target %s. Enter another name.", other.Name)
		}
	}
	switch {
	case info == nil:
		t.run("Create the image", "image create", []string{image}, "size", t.Answers["size"])
	case t.Answers["existing"] == "":
		return wrongf("existing", "The image %s (%s) already exists, and may contain data. Tick this box to use it, or enter another name.", image, config.FormatSize(info.Size))
	default:
		t.keep("The image %s exists, and keeps its size of %s and its data", image, config.FormatSize(info.Size))
	}
	t.run("Serve it to the host", "target create", []string{want.Name}, append(command.RepeatFlag("allow", t.list("host")), "lun", image)...)
	return nil
}

// portalsFor returns the portals that a host should use. If a floating address is in the host's network,
// these are the portals in that network, or else the floating address itself.
func portalsFor(host string, portals []string, floating []admin.Address, gateways []admin.GatewayInfo) []string {
	addr, _ := netip.ParseAddr(host) // an initiator name is in no network
	i := slices.IndexFunc(floating, func(a admin.Address) bool { return a.Net.Contains(addr) })
	if i < 0 {
		return portals
	}
	near := slices.DeleteFunc(slices.Clone(portals), func(portal string) bool {
		at, _ := netip.ParseAddrPort(portal) // nor is a host name
		return !floating[i].Net.Contains(at.Addr())
	})
	if len(near) > 0 {
		return near
	}
	for _, g := range gateways {
		if len(g.NodePortals) > 0 { // it listens on all its addresses
			_, port, _ := net.SplitHostPort(g.NodePortals[0])
			return []string{net.JoinHostPort(floating[i].Net.Addr().String(), port)}
		}
	}
	return portals
}

// initiatorInstructions returns the commands that connect a host to the first unit of a target.
func initiatorInstructions(t *iscsicmd.TargetInfo, portals []string) ([]console.Instruction, error) {
	if len(portals) == 0 || len(t.Units) == 0 {
		return nil, errors.New("the target exists, but no running gateway has an iSCSI portal with an address: see the gateways under Nodes")
	}
	linux := console.Instruction{
		Title: "Linux", Note: "Run this as root. It needs the package open-iscsi. The disk then appears as /dev/disk/by-id/scsi-" + t.Units[0].WWID + ".",
		Text: strings.Join([]string{
			"iscsiadm -m discovery -t sendtargets -p " + command.ShellQuoted(portals[0]),
			"iscsiadm -m node -T " + t.Name + " -o update -n node.startup -v automatic",
			"iscsiadm -m node -T " + t.Name + " --login",
		}, "\n"),
	}
	if len(portals) > 1 {
		linux.Note = "Run this as root. It needs the packages open-iscsi and multipath-tools. Multipath joins the gateways into one disk, /dev/disk/by-id/dm-uuid-mpath-" +
			t.Units[0].WWID + ". Add the recommended settings first, so that the host fails over quickly."
		linux.Link, linux.LinkURL = "Recommended multipath settings", "/run/target/client-config?back=/targets&arg1="+t.Name
	}
	host, port, _ := net.SplitHostPort(portals[0])
	return []console.Instruction{linux, {
		Title: "Windows", Note: "Run this in PowerShell as an administrator. It connects through one gateway. The disk then appears in Disk Management.",
		Text: fmt.Sprintf("Start-Service MSiSCSI\nNew-IscsiTargetPortal -TargetPortalAddress %s -TargetPortalPortNumber %s\nConnect-IscsiTarget -NodeAddress %s -IsPersistent $true",
			host, cmp.Or(port, "3260"), t.Name),
	}, {
		Title: "Other hosts", Note: "If the host is in another network than these portals, use the gateways' addresses in that network.",
		Text: fmt.Sprintf("Target:  %s\nLUN:     %d\nPortals: %s", t.Name, t.Units[0].Number, strings.Join(portals, ", ")),
	}}, nil
}
