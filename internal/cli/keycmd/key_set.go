package keycmd

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/cli/command"
	"github.com/ashlarfs/ashlar/internal/cli/exit"
	"github.com/ashlarfs/ashlar/internal/cli/s3cmd"
	"github.com/ashlarfs/ashlar/internal/siteconfig/field"
	"github.com/ashlarfs/ashlar/internal/siteconfig/schema"
	"github.com/ashlarfs/ashlar/internal/siteconfig/weakening"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
)

// KeyClearNames are the values of "key set --clear".
var KeyClearNames = []string{"bucket", "from", "uid", "create-in", "owner"}

type keySetFlags struct {
	given                     field.Changes
	clear                     []string
	configure, inherit, force bool
}

func newKeySetCmd(inv *command.Invocation) *cobra.Command {
	o := keySetFlags{given: field.Changes{}}
	c := &cobra.Command{
		Use: "set NAME|ID", Short: "change the owner or expiry of a key, or the rights of an S3 key",
		Long: `Changes the given settings of a key. --owner and --expires apply to client keys
and S3 keys, and all other settings only to S3 keys. The key's credentials stay
the same. --bucket and --from replace the whole list. To turn a setting off,
write it as --read-only=false.

A change that gives the key more access or a longer life needs --force.

A key owns only the buckets that it has created or inherited in its current
--create-in directory. "ashlar key create --help" explains the settings.

` + exit.Help(exit.OK, exit.Failed, exit.Usage, exit.NotFound, exit.Unavailable),
		Example: `  ashlar key set restic --read-only
  ashlar key set web --bucket photos --bucket videos --clear from --force
  ashlar key set laptop --owner anna --expires 2027-12-24`,
		Args: command.Args(1, 1), ValidArgsFunction: CompleteKeys(inv),
		RunE: func(c *cobra.Command, a []string) error { return o.run(inv, c, a[0]) },
	}
	inv.AddSetFlags(c, o.given, schema.S3Keys.Fields)
	f := c.Flags()
	f.BoolVar(&o.configure, "configure", false, "also allow configuring the listed buckets; the opposite of --data-only")
	f.BoolVar(&o.inherit, "inherit", false, "take over the buckets and policy rights of earlier keys with this name")
	f.BoolVar(&o.force, "force", false, "allow a change that gives the key more access or a longer life")
	f.StringSliceVar(&o.clear, "clear", nil, "remove a `SETTING`: bucket, from (allow any address), uid (act as the directory's owner), create-in or owner; may be repeated")
	inv.CompleteFlag(c, "bucket", s3cmd.CompleteBuckets(inv))
	inv.CompleteFlag(c, "clear", cobra.FixedCompletions(KeyClearNames, cobra.ShellCompDirectiveNoFileComp))
	return c
}

func (o *keySetFlags) run(inv *command.Invocation, c *cobra.Command, name string) error {
	if !command.GivesFlag(c, "force") {
		return cmderr.Usagef("nothing to set; give a flag such as --bucket or --read-only")
	}
	if err := completeRights(inv, c, o.given, o.configure); err != nil {
		return err
	}
	return inv.Admin(func(a *admin.Conn) error {
		k, err := FindClientKey(c.Context(), a, name)
		switch {
		case err != nil:
			return err
		case k != nil && o.changesOnlyDetails(c):
			return o.setClientKey(inv, c, a, k)
		}
		return o.setS3Key(inv, c, a, name)
	})
}

// FindClientKey returns the valid client or node key with a name or ID, or nil.
func FindClientKey(ctx context.Context, a *admin.Conn, name string) (*admin.Key, error) {
	keys, err := a.Keys(ctx)
	i := slices.IndexFunc(keys, func(k admin.Key) bool { return k.Revoked.IsZero() && (k.Name == name || k.ID == strings.ToLower(name)) })
	if i < 0 {
		return nil, err
	}
	return &keys[i], nil
}

func (o *keySetFlags) changesOnlyDetails(c *cobra.Command) bool {
	return !command.GivesFlag(c, "owner", "expires", "force", "clear") && !slices.ContainsFunc(o.clear, func(name string) bool { return name != "owner" })
}

// confirm refuses a change with which a key gains something, unless it is forced.
func (o *keySetFlags) confirm(name string, gains ...string) error {
	var effects weakening.Effects
	for _, gain := range gains {
		effects.Addf("key %s: %s", name, gain)
	}
	return effects.Confirm(o.force)
}

func (o *keySetFlags) setClientKey(inv *command.Invocation, c *cobra.Command, a *admin.Conn, was *admin.Key) error {
	k := admin.S3Key{Name: was.Name, Owner: was.Owner, Expires: was.Expires} // the flags belong to the table of S3 keys
	if err := o.apply(&k); err != nil {
		return err
	}
	if admin.ExtendsExpiry(k.Expires, was.Expires) {
		if err := o.confirm(k.Name, "the key would stay valid for longer"); err != nil {
			return err
		}
	}
	if err := a.SetKeyDetails(c.Context(), was.ID, k.Owner, k.Expires); err != nil {
		return err
	}
	return inv.PrintChangedSettings("key", k.Name, KeyDetailSettings(was.Owner, was.Expires), KeyDetailSettings(k.Owner, k.Expires))
}

func (o *keySetFlags) setS3Key(inv *command.Invocation, c *cobra.Command, a *admin.Conn, name string) error {
	ctx := c.Context()
	buckets, _, err := admin.ReadBuckets(ctx, a)
	if err != nil {
		return err
	}
	for _, entry := range schema.S3Keys.New(o.given).Buckets { // a wrong name is reported before the need for --force
		if bucket, _, _ := strings.Cut(entry, "/"); entry != admin.AllBuckets {
			if _, err := admin.ReadBucket(ctx, a, bucket); err != nil {
				return err
			}
		}
	}
	var before command.SettingValues
	var now *admin.S3Key
	if err := a.ChangeS3Key(ctx, name, func(k *admin.S3Key) error {
		was := *k
		before, now = keySettings(k, buckets), k
		return cmp.Or(o.apply(k), k.Check(), o.confirm(k.Name, k.Gains(&was)...))
	}); err != nil {
		return err
	}
	after := keySettings(now, buckets)
	if o.inherit {
		inherited, err := a.InheritS3Rights(ctx, now)
		if err != nil {
			return err
		}
		after["inherited buckets"] = strings.Join(inherited, " ")
	}
	s3cmd.AwaitCaches(ctx)
	return inv.PrintChangedSettings("key", now.Name, before, after)
}

func (o *keySetFlags) apply(k *admin.S3Key) error {
	for _, name := range o.clear {
		switch name {
		case "bucket":
			k.Buckets, k.BucketIDs = nil, nil
		case "from":
			k.From = nil
		case "uid", "gid":
			k.UID, k.GID = nil, nil
		case "create-in":
			k.CreateIn = ""
		case "owner":
			k.Owner = ""
		default:
			return cmderr.Usagef("invalid --clear %q: must be one of %s", name, strings.Join(KeyClearNames, ", "))
		}
	}
	if o.given.Has("bucket") { // the names mean today's buckets
		k.BucketIDs = nil
	}
	*k = schema.S3Keys.Apply(&schema.S3Key{S3Key: *k}, o.given).S3Key
	return nil
}

// KeyDetailSettings returns the owner and expiry of a key as settings.
func KeyDetailSettings(owner string, expires time.Time) command.SettingValues {
	return command.SettingValues{"owner": owner, "expires": field.FormatTime(expires)}
}

func keySettings(k *admin.S3Key, buckets []admin.Bucket) command.SettingValues {
	scope, owned := s3KeyBuckets(k, buckets)
	v := command.SettingValues{
		"bucket": strings.Join(scope, " "), "own buckets": strings.Join(owned, " "), "create-in": k.CreateIn,
		"from":      cmp.Or(strings.Trim(fmt.Sprint(k.From), "[]"), "any address"),
		"read-only": strconv.FormatBool(k.ReadOnly), "bypass-governance": strconv.FormatBool(k.BypassGovernance),
		"data-only": strconv.FormatBool(k.DataOnly),
	}
	maps.Copy(v, KeyDetailSettings(k.Owner, k.Expires))
	if cred, asOwner := k.Cred(); !asOwner {
		v["uid"], v["gid"] = fmt.Sprint(cred.UID), fmt.Sprint(cred.GID)
	}
	return v
}
