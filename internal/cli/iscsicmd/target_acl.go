package iscsicmd

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/spf13/cobra"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/cli/command"
	"github.com/ashlarfs/ashlar/internal/cli/exit"
	"github.com/ashlarfs/ashlar/internal/siteconfig/schema"
	"github.com/ashlarfs/ashlar/internal/siteconfig/weakening"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
)

func newTargetACLCmd(inv *command.Invocation) *cobra.Command {
	return command.NewGroup("acl", "control which initiators may log in to a target",
		`Manages the access control list (ACL) of an iSCSI target. A rule is an IP
address, a network such as 10.0.0.0/8, ALL, or the iSCSI name of an initiator.

If a target has both address rules and name rules, an initiator must match one
rule of each kind. This differs from tgt, which accepts an initiator that
matches any rule.`,
		`  ashlar target acl allow iqn.2026-01.com.example:disk1 10.0.0.0/8
  ashlar target acl allow 1 iqn.1993-08.org.debian:01:abcdef`,
		inv.WithForceFlag(newTargetACLChangeCmd(inv, "allow", "allow initiators to log in to a target", `Adds allow rules to a target's ACL, and keeps the existing rules. To admit
another host, use the kind of rule that the target already has. The first rule
of the other kind locks out initiators that do not match it, and needs --force.
So does a range that contains an existing rule, such as ALL.
See "ashlar target acl --help".`,
			func(t *admin.Target, rules []string) error { return schema.Allow(&t.ACL, rules) })),
		newTargetACLChangeCmd(inv, "deny", "remove allow rules from a target",
			`Removes allow rules from a target's ACL. It does not add a deny rule. Give each
rule exactly as you added it. Initiators that the remaining rules do not allow
are logged out and fenced. You cannot remove the last address rule or name rule
while rules of the other kind remain.`,
			func(t *admin.Target, rules []string) error { return deny(&t.ACL, rules) }))
}

func newTargetACLChangeCmd(inv *command.Invocation, verb, short, long string, change func(*admin.Target, []string) error) *cobra.Command {
	return &cobra.Command{
		Use: verb + " TARGET RULE...", Short: short,
		Long: long + "\n\n" + exit.Help(exit.OK, exit.Failed, exit.Usage, exit.NotFound, exit.Unavailable),
		Example: "  ashlar target acl " + verb + " iqn.2026-01.com.example:disk1 10.0.0.0/8 fd00::/8\n" +
			"  ashlar target acl " + verb + " 1 iqn.1993-08.org.debian:01:abcdef",
		Args: command.Args(2, -1), ValidArgsFunction: CompleteTargets(inv),
		RunE: func(c *cobra.Command, a []string) error {
			var was, now admin.ACL
			return OnTargets(c.Context(), inv, func(ctx context.Context, s Targets) error {
				confirm := s.confirm
				s.confirm = func(e weakening.Effects, d weakening.Disruptions) error {
					return confirm(append(weakening.NarrowedACL(a[0], &was, &now), e...), d)
				}
				err := s.granting().Change(ctx, func(all *admin.Targets) error {
					t, err := all.Find(a[0])
					if err != nil {
						return err
					}
					was = t.ACL // only the lengths of its lists are used
					err = change(t, a[1:])
					now = t.ACL
					return err
				})
				if errors.Is(err, ashlar.NotExist) { // an interrupted command may have removed the rule without fencing
					return cmp.Or(s.await(ctx), err)
				}
				if err == nil {
					inv.Sayf("target %s now allows: %s", a[0], DescribeACL(&now))
				}
				return err
			})
		},
	}
}

// deny takes rules away. Without the last name or the last address the rules that
// are left would let in more than before: that is refused.
func deny(a *admin.ACL, rules []string) error {
	names, addrs := len(a.Initiators) > 0, len(a.Addresses) > 0
	for _, s := range rules {
		from, r, err := schema.ACLRule(a, s)
		if err != nil {
			return err
		}
		i := slices.Index(*from, r)
		if i < 0 {
			return cmderr.Hintf(command.Failf(ashlar.NotExist, "cannot remove the rule %s: the target has no such rule", r), "give a rule exactly as it was added; the target allows: %s", DescribeACL(a))
		}
		*from = slices.Delete(*from, i, i+1)
	}
	if !a.Empty() && (names && len(a.Initiators) == 0 || addrs && len(a.Addresses) == 0) {
		return cmderr.Hintf(command.Failf(ashlar.Invalid, "cannot remove the last address rule or the last name rule: the remaining rules (%s) would allow more initiators than before", DescribeACL(a)),
			"remove the remaining rules in the same command, or add a replacement rule first")
	}
	return nil
}
