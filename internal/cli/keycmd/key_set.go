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
	"github.com/ashlarfs/ashlar/internal/siteconfig/weakening"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
)

// KeyClearNames are the values of "key set --clear".
var KeyClearNames = []string{"bucket", "from", "uid", "create-in", "owner"}

type keySetFlags struct {
	keyOptions
	clear []string
	force bool
}

func newKeySetCmd(inv *command.Invocation) *cobra.Command {
	var o keySetFlags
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
	f, k := c.Flags(), &o.s3.key
	f.StringArrayVar(&k.Buckets, "bucket", nil, "allow `BUCKET[/PREFIX]`, or '*' for all buckets; may be repeated")
	f.BoolVar(&k.ReadOnly, "read-only", false, "allow only reads")
	f.BoolVar(&k.DataOnly, "data-only", false, "allow using objects, but not configuring buckets")
	f.BoolVar(&k.Configure, "configure", false, "also allow configuring the listed buckets; the opposite of --data-only")
	f.BoolVar(&o.s3.inherit, "inherit", false, "take over the buckets and policy rights of earlier keys with this name")
	f.BoolVar(&o.force, "force", false, "allow a change that gives the key more access or a longer life")
	o.details.add(f, "")
	f.StringSliceVar(&o.from, "from", nil, "accept the key only from this address or network; may be repeated")
	f.StringVar(&o.s3.uid, "uid", "", "act as this numeric user `ID`")
	f.StringVar(&o.s3.gid, "gid", "", "act as this numeric group `ID`; required with --uid")
	f.StringVar(&k.CreateIn, "create-in", "", "allow creating buckets, as directories in `VOLUME:/PATH`")
	f.BoolVar(&k.BypassGovernance, "bypass-governance", false, "allow deleting objects that are under governance retention")
	f.StringSliceVar(&o.clear, "clear", nil, "remove a `SETTING`: bucket, from (allow any address), uid (act as the directory's owner), create-in or owner; may be repeated")
	inv.CompleteFlag(c, "bucket", s3cmd.CompleteBuckets(inv))
	inv.CompleteFlag(c, "clear", cobra.FixedCompletions(KeyClearNames, cobra.ShellCompDirectiveNoFileComp))
	return c
}

func (o *keySetFlags) run(inv *command.Invocation, c *cobra.Command, name string) error {
	if !command.GivesFlag(c, "force") {
		return cmderr.Usagef("nothing to set; give a flag such as --bucket or --read-only")
	}
	if err := cmp.Or(o.parseFrom(), o.parseExpiry(), o.s3.parseRights(inv, c)); err != nil {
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

func (o *keySetFlags) applyDetails(c *cobra.Command, owner *string, expires *time.Time) {
	if slices.Contains(o.clear, "owner") {
		*owner = ""
	}
	command.SetIfGiven(c, "owner", owner, o.details.owner)
	command.SetIfGiven(c, "expires", expires, o.Expires)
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
	k := *was
	if o.applyDetails(c, &k.Owner, &k.Expires); admin.ExtendsExpiry(k.Expires, was.Expires) {
		if err := o.confirm(k.Name, "the key would stay valid for longer"); err != nil {
			return err
		}
	}
	if err := a.SetKeyDetails(c.Context(), k.ID, k.Owner, k.Expires); err != nil {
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
	for _, entry := range o.s3.key.Buckets { // a wrong name is reported before the need for --force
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
		return cmp.Or(o.apply(c, k), k.Check(), o.confirm(k.Name, k.Gains(&was)...))
	}); err != nil {
		return err
	}
	after := keySettings(now, buckets)
	if o.s3.inherit {
		inherited, err := a.InheritS3Rights(ctx, now)
		if err != nil {
			return err
		}
		after["inherited buckets"] = strings.Join(inherited, " ")
	}
	s3cmd.AwaitCaches(ctx)
	return inv.PrintChangedSettings("key", now.Name, before, after)
}

func (o *keySetFlags) apply(c *cobra.Command, k *admin.S3Key) error {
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
		case "owner": // see applyDetails
		default:
			return cmderr.Usagef("invalid --clear %q: must be one of %s", name, strings.Join(KeyClearNames, ", "))
		}
	}
	given := &o.s3.key
	command.SetIfGiven(c, "bucket", &k.Buckets, given.Buckets)
	command.SetIfGiven(c, "bucket", &k.BucketIDs, nil) // the names mean today's buckets
	command.SetIfGiven(c, "read-only", &k.ReadOnly, given.ReadOnly)
	command.SetIfGiven(c, "data-only", &k.DataOnly, given.DataOnly)
	command.SetIfGiven(c, "configure", &k.DataOnly, !given.Configure)
	command.SetIfGiven(c, "from", &k.From, o.From)
	command.SetIfGiven(c, "uid", &k.UID, given.UID)
	command.SetIfGiven(c, "gid", &k.GID, given.GID)
	command.SetIfGiven(c, "create-in", &k.CreateIn, given.CreateIn)
	command.SetIfGiven(c, "bypass-governance", &k.BypassGovernance, given.BypassGovernance)
	o.applyDetails(c, &k.Owner, &k.Expires)
	return nil
}

// KeyDetailSettings returns the owner and expiry of a key as settings.
func KeyDetailSettings(owner string, expires time.Time) command.SettingValues {
	return command.SettingValues{"owner": owner, "expires": TimeOrNever(expires)}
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
