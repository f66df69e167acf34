package s3cmd

import (
	"cmp"
	"context"

	"github.com/spf13/cobra"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/cli/command"
	"github.com/ashlarfs/ashlar/internal/cli/exit"
	"github.com/ashlarfs/ashlar/internal/gateway/s3/policy"
	"github.com/ashlarfs/ashlar/internal/siteconfig/weakening"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
)

type bucketSetOptions struct {
	versioning, retention, policyFile    string
	objectLock, publicRead, removePolicy bool

	hasObjectLock, hasPublicRead bool // the flag was given, possibly as false
	parsedRetention              admin.Retention
	access                       accessFlags
}

func newBucketSetCmd(inv *command.Invocation) *cobra.Command {
	var o bucketSetOptions
	c := &cobra.Command{
		Use: "set NAME", Short: "change the settings or the policy of a bucket",
		Long: `Changes the settings of an S3 bucket. Settings that you omit keep their values.

After you enable versioning, you can suspend it, but not turn it off. Suspending
keeps the existing versions. --object-lock also enables versioning. It is
permanent, and you can then no longer suspend versioning.

` + retentionHelp + `
A change of --retention does not affect existing objects.

A bucket policy never restricts this command. If a policy locks out all S3
clients, replace it with --policy-file or delete it with --remove-policy.

A change that weakens a restriction needs --force. Examples are public access,
a shorter retention, and a policy that lacks a Deny statement of the present one.

` + exit.Help(exit.OK, exit.Failed, exit.Usage, exit.NotFound, exit.Unavailable),
		Example: `  ashlar bucket set photos --versioning enabled --public-read=false
  ashlar bucket set backups --retention governance:90d
  ashlar bucket set photos --remove-policy --force`,
		Args: command.Args(1, 1), ValidArgsFunction: CompleteBuckets(inv),
		RunE: func(c *cobra.Command, names []string) error {
			o.hasObjectLock, o.hasPublicRead = c.Flags().Changed("object-lock"), c.Flags().Changed("public-read")
			if err := cmp.Or(o.access.parse(c), o.check()); err != nil {
				return err
			}
			text, err := o.readPolicy(inv, names[0])
			if err != nil {
				return err
			}
			return inv.Admin(func(a *admin.Conn) error { return runBucketSet(c.Context(), inv, a, names[0], &o, text) })
		},
	}
	f := c.Flags()
	f.StringVar(&o.versioning, "versioning", "", "set versioning to enabled or suspended")
	f.BoolVar(&o.objectLock, "object-lock", false, "allow locking objects against changes and deletion; this is permanent")
	f.StringVar(&o.retention, "retention", "", "lock new objects by default, as `MODE:PERIOD`, or none")
	f.BoolVar(&o.publicRead, "public-read", false, "allow anyone to read world-readable objects without a key, but not to list them; turn it off with --public-read=false")
	f.StringVar(&o.policyFile, "policy-file", "", "replace the bucket policy with the JSON in this file")
	f.BoolVar(&o.removePolicy, "remove-policy", false, "delete the bucket policy")
	states := []string{string(admin.VersioningEnabled), string(admin.VersioningSuspended)}
	inv.CompleteFlag(c, "versioning", cobra.FixedCompletions(states, cobra.ShellCompDirectiveNoFileComp))
	o.access.register(inv, c)
	completeRetention(inv, c)
	return c
}

// check refuses flags that are wrong for every bucket, and parses the retention.
func (o *bucketSetOptions) check() (err error) {
	switch v := admin.Versioning(o.versioning); {
	case *o == bucketSetOptions{}:
		return cmderr.Usagef("nothing to change: give at least one flag; see `ashlar bucket set --help`")
	case v != "" && v != admin.VersioningEnabled && v != admin.VersioningSuspended:
		return cmderr.Usagef("invalid --versioning %q: must be enabled or suspended", o.versioning)
	case o.policyFile != "" && o.removePolicy:
		return cmderr.Usagef("--policy-file cannot be combined with --remove-policy")
	}
	o.parsedRetention, err = parseRetention(o.retention)
	return err
}

// readPolicy returns the validated contents of --policy-file, or "" without that flag.
func (o *bucketSetOptions) readPolicy(inv *command.Invocation, bucket string) (string, error) {
	if o.policyFile == "" {
		return "", nil
	}
	text, err := inv.ReadTextFile(o.policyFile, admin.BucketRecordMax)
	if err != nil {
		return "", err
	}
	if _, err := policy.Parse(text, bucket); err != nil {
		return "", command.Failf(ashlar.Invalid, "invalid bucket policy in %s: %v", o.policyFile, err)
	}
	return string(text), nil
}

// change returns the change of the settings that the masters enforce.
func (o *bucketSetOptions) change(b *admin.BucketInfo) (admin.BucketChange, error) {
	change := admin.BucketChange{Versioning: admin.Versioning(o.versioning)}
	switch locks := b.ObjectLock || o.objectLock; {
	case b.ObjectLock && o.hasObjectLock && !o.objectLock:
		return change, command.Failf(ashlar.Conflict, "cannot turn off object lock of bucket %s: it is permanent; --retention none stops locking new objects", b.Name)
	case locks && change.Versioning == admin.VersioningSuspended:
		return change, command.Failf(ashlar.Conflict, "cannot suspend versioning of bucket %s: object lock requires versioning", b.Name)
	case !locks && o.parsedRetention != admin.Retention{}:
		return change, cmderr.Usagef("bucket %s has no object lock: add --object-lock to turn it on permanently", b.Name)
	case locks && o.retention != "", o.objectLock && !b.ObjectLock:
		change.Versioning, change.Lock = admin.VersioningEnabled, &o.parsedRetention
	}
	return change, nil
}

func runBucketSet(ctx context.Context, inv *command.Invocation, a *admin.Conn, name string, o *bucketSetOptions, policyText string) error {
	b, err := a.Bucket(ctx, name)
	if err != nil {
		return err
	}
	change, err := o.change(b)
	if err := cmp.Or(err, o.access.checkBlock(b.Bucket, o.publicRead, policyText)); err != nil {
		return err
	}
	keys, _, err := admin.ReadS3Keys(ctx, a)
	if err != nil {
		return err
	}
	edit := func(b *admin.Bucket) {
		if o.hasPublicRead {
			b.PublicRead = o.publicRead
		}
		if o.removePolicy || policyText != "" {
			b.SetPolicy(policyText, false, keys)
		}
		o.access.apply(b)
	}
	now := *b
	if edit(&now.Bucket); change.Lock != nil {
		now.ObjectLock, now.Retention = true, *change.Lock
	}
	if err := inv.Confirm(weakening.Bucket(b, &now).WithoutGrants()); err != nil {
		return err
	}
	if change != (admin.BucketChange{}) {
		if _, err := a.UpdateBucket(ctx, &b.Bucket, change); err != nil {
			return err
		}
	}
	if _, err = admin.ChangeBucket(ctx, a, &b.Bucket, edit); err != nil {
		return err
	}
	if o.hasPublicRead || o.removePolicy || policyText != "" || o.access != (accessFlags{}) {
		AwaitCaches(ctx)
	}
	if b, err = a.Bucket(ctx, name); err != nil {
		return err
	}
	warnOfPrivateACL(inv, &b.Bucket)
	if inv.JSON {
		return command.PrintJSON(inv.Out, b)
	}
	inv.Sayf("changed bucket %s: versioning %s; object lock %s; access by %s", name, b.Versioning, objectLockText(b), bucketAccess(b))
	return nil
}
