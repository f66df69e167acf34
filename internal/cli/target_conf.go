package cli

import (
	"context"
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/gateway/iscsi/tgtadm"
)

func newTargetDumpCmd(g *global) *cobra.Command {
	return &cobra.Command{
		Use: "dump", Short: "print all targets as a targets.conf",
		Long: `Prints the whole configuration of targets in the format of tgt's targets.conf, as
"target apply" reads it. Secrets are left out; applied, what stands for them leaves
those that accounts have.

` + exits(exitOK, exitFailed, exitUsage, exitUnavailable),
		Example: `  ashlar target dump >targets.conf
  ashlar target dump | ashlar --cluster other.toml target apply -`,
		Args: args(0, 0),
		RunE: func(c *cobra.Command, _ []string) error {
			return g.onTargets(c.Context(), func(ctx context.Context, s configured) error {
				all, err := s.Read(ctx)
				if err != nil {
					return err
				}
				return tgtadm.WriteConfig(g.Out, all)
			})
		},
	}
}

func newTargetApplyCmd(g *global) *cobra.Command {
	return &cobra.Command{
		Use: "apply FILE", Short: "make targets be as a targets.conf says",
		Long: `Reads a targets.conf of tgt (- is standard input) and makes the targets that it names
be as it says, all of them or, if anything is wrong, none. Errors have their line.
Targets that it does not name stay. Nothing in the file is ever run. An option that nobody
knows is an error here; ` + "`ashlar tgt-admin`" + ` passes over it, as tgt does.

` + exits(exitOK, exitFailed, exitUsage, exitNotFound, exitUnavailable),
		Example: `  ashlar target apply /etc/tgt/targets.conf
  ashlar target dump | sed s/10.0.0.0/10.1.0.0/ | ashlar target apply -`,
		Args: args(1, 1),
		RunE: func(c *cobra.Command, a []string) error {
			conf, err := g.readTargets(a[0])
			if err == nil {
				err = conf.Unknown()
			}
			if err != nil {
				return exitError{exitUsage, err}
			}
			return g.onTargets(c.Context(), func(ctx context.Context, s configured) error {
				done, err := conf.Apply(ctx, tgtCluster{s}, true)
				for _, w := range conf.Warnings() {
					fmt.Fprintln(g.Err, w)
				}
				if err != nil {
					return err
				}
				if g.json {
					return printJSON(g.Out, append([]string{}, done...))
				}
				for _, d := range done {
					g.sayf("%s", d)
				}
				return nil
			})
		},
	}
}

func newTargetPortalCmd(g *global) *cobra.Command {
	change := func(verb, short, long string, f func(*admin.Targets, string) error) *cobra.Command {
		return &cobra.Command{
			Use: verb + " ADDR[:PORT]", Short: short, Long: long + "\n\n" + exits(exitOK, exitFailed, exitUsage, exitNotFound, exitUnavailable),
			Example: "  ashlar target portal " + verb + " 10.0.0.1:3261\n  ashlar target portal " + verb + " [fd00::1]",
			Args:    args(1, 1),
			RunE: func(c *cobra.Command, a []string) error {
				err := g.changeTargets(c.Context(), "portal "+a[0]+": "+verb, func(all *admin.Targets) error { return f(all, a[0]) })
				if errors.Is(err, ashlar.NotExist) {
					return hintf(err, "portals of a node's configuration are changed there: [gateway] in ashlar.toml")
				}
				return err
			},
		}
	}
	list := &cobra.Command{
		Use: "list", Short: "list where initiators find the targets",
		Long: "Lists the portals of the gateway that serves.\n\n" + exits(exitOK, exitFailed, exitUsage, exitUnavailable),
		Example: `  ashlar target portal list
  ashlar target portal list -json`,
		Args: args(0, 0),
		RunE: func(c *cobra.Command, _ []string) error {
			return g.onTargets(c.Context(), func(ctx context.Context, s configured) error {
				all, err := s.portals(ctx)
				if err != nil {
					return err
				}
				if g.json {
					return printJSON(g.Out, append([]string{}, all...))
				}
				for _, p := range all {
					g.sayf("%s", p)
				}
				return nil
			})
		},
	}
	return newNoun("portal", "addresses at which gateways listen, besides those of their configuration",
		"A gateway listens at the portals of its configuration, and at these if it has the address.",
		`  ashlar target portal list
  ashlar target portal add 10.0.0.1:3261`,
		list, change("add", "have gateways listen at an address", "Each gateway that has the address listens there, also when it comes later.", (*admin.Targets).AddPortal),
		change("remove", "no longer listen at an address", "Initiators that came by it are asked to log out, and disconnected after 10 s.", (*admin.Targets).RemovePortal))
}
