package cli

import (
	"cmp"
	"fmt"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/ashlarfs/ashlar/admin"
)

// keyClearNames are the values of "key set --clear".
var keyClearNames = []string{"bucket", "from", "uid", "create-in"}

type keySetFlags struct {
	keyOptions
	clear []string
}

func newKeySetCmd(g *global) *cobra.Command {
	var o keySetFlags
	c := &cobra.Command{
		Use: "set NAME|ID", Short: "change some rights of an S3 key",
		Long: `Changes the given rights of a key. Only S3 keys can be changed. The access key
and the secret stay the same. --bucket and --from replace the whole list. To
turn a setting off, write it as --read-only=false.

A key owns only the buckets created under its name in its current --create-in
directory. "ashlar key create --help" explains the settings.

` + exits(exitOK, exitFailed, exitUsage, exitNotFound, exitUnavailable),
		Example: `  ashlar key set restic --read-only
  ashlar key set web --bucket photos --bucket videos --clear from`,
		Args: args(1, 1), ValidArgsFunction: g.completeKeys,
		RunE: func(c *cobra.Command, a []string) error { return o.run(g, c, a[0]) },
	}
	f, k := c.Flags(), &o.s3.key
	f.StringArrayVar(&k.Buckets, "bucket", nil, "allow `BUCKET[/PREFIX]`, or '*' for all buckets; may be repeated")
	f.BoolVar(&k.ReadOnly, "read-only", false, "allow only reads")
	f.BoolVar(&k.DataOnly, "data-only", false, "allow using objects, but not creating or configuring buckets")
	f.StringSliceVar(&o.from, "from", nil, "accept the key only from this address or network; may be repeated")
	f.StringVar(&o.s3.uid, "uid", "", "act as this numeric user `ID`")
	f.StringVar(&o.s3.gid, "gid", "", "act as this numeric group `ID`; required with --uid")
	f.StringVar(&k.CreateIn, "create-in", "", "allow creating buckets, as directories in `VOLUME:/PATH`")
	f.BoolVar(&k.BypassGovernance, "bypass-governance", false, "allow deleting objects that are under governance retention")
	f.StringSliceVar(&o.clear, "clear", nil, "remove a `SETTING`: bucket, from (allow any address), uid (act as the directory's owner) or create-in; may be repeated")
	g.completeFlag(c, "bucket", g.completeBuckets)
	g.completeFlag(c, "clear", cobra.FixedCompletions(keyClearNames, cobra.ShellCompDirectiveNoFileComp))
	return c
}

func (o *keySetFlags) run(g *global, c *cobra.Command, name string) error {
	if !givesFlag(c) {
		return usagef("nothing to set; give a flag such as --bucket or --read-only")
	}
	if err := cmp.Or(o.parseFrom(), o.s3.parseRights(g)); err != nil {
		return err
	}
	return g.admin(func(a *admin.Conn) error {
		buckets, _, err := admin.ReadBuckets(c.Context(), a)
		if err != nil {
			return err
		}
		var was settingValues
		var now *admin.S3Key
		if err := a.ChangeS3Key(c.Context(), name, func(k *admin.S3Key) error {
			was, now = keySettings(k, buckets), k
			return o.apply(c, k)
		}); err != nil {
			return err
		}
		awaitS3Caches(c.Context())
		return g.printChangedSettings("key", now.Name, was, keySettings(now, buckets))
	})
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
		default:
			return usagef("invalid --clear %q: must be one of %s", name, strings.Join(keyClearNames, ", "))
		}
	}
	given := &o.s3.key
	setIfGiven(c, "bucket", &k.Buckets, given.Buckets)
	setIfGiven(c, "bucket", &k.BucketIDs, nil) // the names mean today's buckets
	setIfGiven(c, "read-only", &k.ReadOnly, given.ReadOnly)
	setIfGiven(c, "data-only", &k.DataOnly, given.DataOnly)
	setIfGiven(c, "from", &k.From, o.From)
	setIfGiven(c, "uid", &k.UID, given.UID)
	setIfGiven(c, "gid", &k.GID, given.GID)
	setIfGiven(c, "create-in", &k.CreateIn, given.CreateIn)
	setIfGiven(c, "bypass-governance", &k.BypassGovernance, given.BypassGovernance)
	return nil
}

func keySettings(k *admin.S3Key, buckets []admin.Bucket) settingValues {
	scope, owned := s3KeyBuckets(k, buckets)
	v := settingValues{
		"bucket": strings.Join(scope, " "), "own buckets": strings.Join(owned, " "), "create-in": k.CreateIn,
		"from":      cmp.Or(strings.Trim(fmt.Sprint(k.From), "[]"), "any address"),
		"read-only": strconv.FormatBool(k.ReadOnly), "bypass-governance": strconv.FormatBool(k.BypassGovernance),
		"data-only": strconv.FormatBool(k.DataOnly),
	}
	if cred, asOwner := k.Cred(); !asOwner {
		v["uid"], v["gid"] = fmt.Sprint(cred.UID), fmt.Sprint(cred.GID)
	}
	return v
}
