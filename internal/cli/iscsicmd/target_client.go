package iscsicmd

import (
	"context"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/ashlarfs/ashlar/internal/cli/command"
	"github.com/ashlarfs/ashlar/internal/cli/exit"
)

func newTargetClientConfigCmd(inv *command.Invocation) *cobra.Command {
	return &cobra.Command{
		Use: "client-config TARGET", Short: "print multipath and iSCSI settings for Linux initiators",
		Long: `Prints the recommended settings for /etc/multipath.conf and
/etc/iscsi/iscsid.conf on a Linux initiator that uses a target through several
gateways.

With these settings, the initiator prefers the path to the gateway that owns the
image. It fails over after 10 seconds if a path stops responding, and after 5
seconds if the connection is closed. You can choose other timeouts without risk
to your data. docs/operations/multipath.md explains the settings.

` + exit.Help(exit.OK, exit.Failed, exit.Usage, exit.NotFound, exit.Unavailable),
		Example: `  ashlar target client-config iqn.2026-01.com.example:disk1
  ashlar target client-config 1 -json`,
		Args: command.Args(1, 1), ValidArgsFunction: CompleteTargets(inv),
		RunE: func(c *cobra.Command, a []string) error {
			return OnTargets(c.Context(), inv, func(ctx context.Context, s Targets) error {
				t, err := DescribeTarget(ctx, s, a[0])
				if err != nil {
					return err
				}
				if inv.JSON {
					return command.PrintJSON(inv.Out, map[string]string{"multipath.conf": multipathConf(t), "iscsid.conf": iscsidConf})
				}
				_, err = fmt.Fprintf(inv.Out, "# /etc/multipath.conf\n%s\n# /etc/iscsi/iscsid.conf\n%s\n", multipathConf(t), iscsidConf)
				return err
			})
		},
	}
}

// iscsidConf are the times after which open-iscsi leaves a path: soon
// enough for multipath to use another.
const iscsidConf = `node.startup = automatic
node.session.timeo.replacement_timeout = 5
node.conn[0].timeo.noop_out_interval = 2
node.conn[0].timeo.noop_out_timeout = 3
node.conn[0].timeo.login_timeout = 5`

// multipathDevice is the section for the LUNs with one vendor and product.
const multipathDevice = `    device {
        vendor "%s"
        product "%s"
        path_grouping_policy group_by_prio
        prio alua
        hardware_handler "1 alua"
        path_checker tur
        path_selector "service-time 0"
        failback immediate
        no_path_retry 30
        fast_io_fail_tmo 5
    }
`

// multipathPattern returns a regular expression for the strings that begin with prefix. A dot stands for
// each character that is special in the expression or in the file.
func multipathPattern(prefix string) string {
	return "^" + strings.Map(func(r rune) rune {
		if strings.ContainsRune(`"\^$|?*+()[]{}#!`, r) {
			return '.'
		}
		return r
	}, strings.TrimSpace(prefix))
}

// multipathConf is the configuration of multipath for the units of a target.
func multipathConf(t *TargetInfo) string {
	var b strings.Builder
	b.WriteString(`defaults {
    find_multipaths yes
    user_friendly_names no
    polling_interval 2
    max_polling_interval 4
}
devices {
`)
	fmt.Fprintf(&b, multipathDevice, "ASHLAR", ".*")
	for _, u := range t.Units {
		device := fmt.Sprintf(multipathDevice, multipathPattern(u.Vendor), multipathPattern(u.Product))
		if u.Source != "" && u.Vendor != "" && u.Vendor != "ASHLAR" && !strings.Contains(b.String(), device) {
			b.WriteString(device)
		}
	}
	b.WriteString("}\nmultipaths {\n")
	for _, u := range t.Units {
		if u.WWID != "" && u.Source != "" {
			alias := strings.Map(func(r rune) rune {
				if strings.ContainsRune("/:@ ", r) {
					return '-'
				}
				return r
			}, u.Source)
			b.WriteString("    multipath {\n        wwid " + u.WWID + "\n        alias " + alias + "\n    }\n")
		}
	}
	b.WriteString("}\n")
	return b.String()
}
