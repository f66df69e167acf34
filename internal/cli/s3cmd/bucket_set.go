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
	"github.com/ashlarfs/ashlar/internal/siteconfig/field"
	"github.com/ashlarfs/ashlar/internal/siteconfig/schema"
	"github.com/ashlarfs/ashlar/internal/siteconfig/weakening"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
)

type bucketSetOptions struct {
	given        field.Changes
	policyFile   string
	removePolicy bool
}

func newBucketSetCmd(inv *command.Invocation) *cobra.Command {
	o := bucketSetOptions{given: field.Changes{}}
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
			switch {
			case !command.GivesFlag(c):
				return command.NothingToSet(c, "--policy-file", "--remove-policy")
			case o.policyFile != "" && o.removePolicy:
				return cmderr.Usagef("--policy-file cannot be combined with --remove-policy")
			}
			text, err := o.readPolicy(inv, names[0])
			if err != nil {
				return err
			}
			return inv.Admin(func(a *admin.Conn) error { return runBucketSet(c.Context(), inv, a, names[0], &o, text) })
		},
	}
	inv.AddSetFlags(c, o.given, schema.Buckets.Fields)
	f := c.Flags()
	f.StringVar(&o.policyFile, "policy-file", "", "replace the bucket policy with the JSON in this file")
	f.BoolVar(&o.removePolicy, "remove-policy", false, "delete the bucket policy")
	completeRetention(inv, c)
	return c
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
func (o *bucketSetOptions) change(b, now *admin.BucketInfo) (change admin.BucketChange, _ error) {
	if o.given.Has("versioning") {
		change.Versioning = now.Versioning
	}
	switch {
	case b.ObjectLock && !now.ObjectLock:
		return change, command.Failf(ashlar.Conflict, "cannot turn off object lock of bucket %s: it is permanent; --retention none stops locking new objects", b.Name)
	case now.ObjectLock && change.Versioning == admin.VersioningSuspended:
		return change, command.Failf(ashlar.Conflict, "cannot suspend versioning of bucket %s: object lock requires versioning", b.Name)
	case !now.ObjectLock && now.Retention != admin.Retention{}:
		return change, cmderr.Usagef("bucket %s has no object lock: add --object-lock to turn it on permanently", b.Name)
	case now.ObjectLock && (o.given.Has("retention") || !b.ObjectLock):
		change.Versioning, change.Lock = admin.VersioningEnabled, &now.Retention
	}
	return change, nil
}

func runBucketSet(ctx context.Context, inv *command.Invocation, a *admin.Conn, name string, o *bucketSetOptions, policyText string) error {
	b, err := a.Bucket(ctx, name)
	if err != nil {
		return err
	}
	now := schema.Buckets.Apply(new(*b), o.given)
	change, err := o.change(b, now)
	if err := cmp.Or(err, checkBlock(&now.Bucket, o.given, policyText)); err != nil {
		return err
	}
	keys, _, err := admin.ReadS3Keys(ctx, a)
	if err != nil {
		return err
	}
	edit := func(b *admin.Bucket) {
		*b = schema.Buckets.Apply(&admin.BucketInfo{Bucket: *b}, o.given).Bucket
		if o.removePolicy || policyText != "" {
			b.SetPolicy(policyText, false, keys)
		}
	}
	edit(&now.Bucket)
	if err := inv.Confirm(weakening.Bucket(b, now).WithoutGrants()); err != nil {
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
	if o.removePolicy || policyText != "" || o.given.Has("public-read", "acls", "block-public-access", "location") {
		AwaitCaches(ctx)
	}
	if b, err = a.Bucket(ctx, name); err != nil {
		return err
	}
	warnOfPrivateACL(inv, &b.Bucket)
	return inv.PrintResult(b, "changed bucket %s: versioning %s; object lock %s; access by %s", name, b.Versioning, objectLockText(b), bucketAccess(b))
}
