package s3cmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/cli/command"
	"github.com/ashlarfs/ashlar/internal/cli/exit"
	"github.com/ashlarfs/ashlar/internal/siteconfig/field"
	"github.com/ashlarfs/ashlar/internal/siteconfig/schema"
	"github.com/ashlarfs/ashlar/internal/siteconfig/weakening"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
)

const retentionHelp = `--retention protects new S3 uploads against changes and deletion for a period.
An upload can set a different retention. Write the value as MODE:PERIOD, such as
compliance:30d or governance:1y. The modes are:

  governance  An S3 key can delete the object early if it created the bucket,
              has --bypass-governance, or a policy allows it.
  compliance  Nobody can delete the object early, not even an administrator.
              A period of more than a year needs --force.
`

func completeRetention(inv *command.Invocation, c *cobra.Command) {
	inv.CompleteFlag(c, "retention", cobra.FixedCompletions([]string{"governance:", "compliance:", "none"}, cobra.ShellCompDirectiveNoFileComp|cobra.ShellCompDirectiveNoSpace))
}

func newBucketCreateCmd(inv *command.Invocation) *cobra.Command {
	given := field.Changes{}
	c := &cobra.Command{
		Use: "create NAME PATH", Short: "serve a directory as a bucket",
		Long: `Serves a directory as the S3 bucket NAME. PATH is VOLUME:/PATH or a path on a
mounted volume. Files that are already in the directory become objects. A
missing directory is created, with the owner and group of its parent. If you
rename the directory later, the bucket serves it under its new path.

A bucket inside another bucket hides its files from the outer bucket. If the
directory has files, this needs --force.

A new directory gets the mode 0700, so that other users cannot read the objects
on a mount, over NFS or over SMB. This does not restrict S3 keys or public
access. The directory also admits the user of a key that has --uid and names the
whole bucket. Once you set its mode or ACL, that applies to S3 too.

NAME must have 3 to 63 lowercase letters, digits, dots or hyphens, must begin
and end with a letter or digit, and must follow S3's other naming rules.

With --versioning, an overwrite or delete over S3 keeps the old version. So does
the first change of an uploaded object on a mount, over NFS or over SMB.

With --object-lock, S3 clients can lock objects, so that they cannot be changed
or deleted over any protocol. It also turns versioning on. You cannot turn
object lock off again.

` + retentionHelp + `
` + exit.Help(exit.OK, exit.Failed, exit.Usage, exit.NotFound, exit.Unavailable),
		Example: `  ashlar bucket create photos main:/photos --public-read
  ashlar bucket create backups main:/backups --object-lock --retention compliance:30d`,
		Args: command.Args(2, 2),
		RunE: func(c *cobra.Command, a []string) error {
			if err := admin.CheckBucketName(a[0]); err != nil {
				return err
			}
			b := schema.Buckets.New(given)
			if b.Name = a[0]; b.Retention != (admin.Retention{}) && !b.ObjectLock {
				return cmderr.Usagef("--retention requires --object-lock")
			}
			if err := checkBlock(&b.Bucket, given, ""); err != nil {
				return err
			}
			dir, err := command.LocateDirectory(inv, a[1])
			if err != nil {
				return err
			}
			o := admin.BucketOptions{
				Volume: dir.Volume, Path: dir.Name, Versioning: b.Versioning == admin.VersioningEnabled, ObjectLock: b.ObjectLock, Retention: b.Retention,
				PublicRead: b.PublicRead, ACLs: b.ACLs, PublicAccessBlock: b.PublicAccessBlock, Location: b.Location,
			}
			return inv.Admin(func(conn *admin.Conn) error { return runBucketCreate(c.Context(), inv, conn, a[0], o) })
		},
	}
	inv.AddCreateFlags(c, given, schema.Buckets.Fields)
	completeRetention(inv, c)
	return c
}

func runBucketCreate(ctx context.Context, inv *command.Invocation, a *admin.Conn, name string, o admin.BucketOptions) error {
	if _, err := a.Volume(ctx, o.Volume); err != nil {
		return err
	}
	if err := confirmNewBucket(ctx, inv, a, name, o); err != nil {
		return err
	}
	b, err := a.CreateBucket(ctx, name, o)
	if errors.Is(err, ashlar.Exist) {
		return cmderr.Hintf(err, "choose another name, or run `ashlar bucket info %s` to see the existing bucket", name)
	}
	if err != nil {
		return err
	}
	warnOfPrivateACL(inv, &b.Bucket)
	AwaitGateways(ctx, inv, a)
	d, err := detailsOfBucket(ctx, a, b)
	if err != nil {
		return cmderr.Hintf(err, "the bucket was created: run `ashlar bucket info %s` to see it", name)
	}
	if inv.JSON {
		return command.PrintJSON(inv.Out, d)
	}
	inv.Sayf("created bucket %s for %s", name, b.Source())
	if len(d.Keys) > 0 {
		inv.Sayf("these keys may use all buckets, including this one: %s", strings.Join(d.Keys, ", "))
	}
	inv.Sayf("next: create a key with `ashlar key create NAME --s3 --bucket %s`", name)
	return nil
}

// confirmNewBucket needs --force for a long lock, and to hide the objects of another bucket.
func confirmNewBucket(ctx context.Context, inv *command.Invocation, a *admin.Conn, name string, o admin.BucketOptions) error {
	if err := o.Check(name); err != nil {
		return err
	}
	others, err := a.Buckets(ctx)
	if err != nil || slices.ContainsFunc(others, func(b admin.BucketInfo) bool { return b.Name == name }) { // the creation refuses a taken name
		return err
	}
	hidden, err := HiddenObjects(ctx, inv, others, o.Volume, path.Join("/", o.Path))
	if err != nil {
		return err
	}
	b := &admin.BucketInfo{Bucket: admin.Bucket{Name: name}, ObjectLock: o.ObjectLock, Retention: o.Retention}
	if err := inv.Confirm(append(hidden, weakening.ObjectLock(&admin.BucketInfo{}, b)...)); err != nil {
		return err
	}
	for _, e := range hidden {
		fmt.Fprintln(inv.Err, "ashlar: warning:", e.Text)
	}
	return nil
}

// HiddenObjects returns the effect of a new bucket in a directory on the other buckets.
func HiddenObjects(ctx context.Context, inv *command.Invocation, others []admin.BucketInfo, volume, dir string) (e weakening.Effects, err error) {
	if e = weakening.NestedBucket(others, volume, dir, false); len(e) == 0 {
		return nil, nil
	}
	err = inv.AtPath(ctx, volume+":"+dir, func(v *client.Volume, r command.VolumePath) error {
		d, err := v.Open(r.Name)
		if err != nil {
			return err
		}
		defer d.Close()
		if entries, err := d.(fs.ReadDirFile).ReadDir(1); len(entries) == 0 {
			return err
		}
		e = weakening.NestedBucket(others, volume, dir, true)
		return nil
	})
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, io.EOF) {
		err = nil
	}
	return e, err
}

func newBucketRemoveCmd(inv *command.Invocation) *cobra.Command {
	var force bool
	c := &cobra.Command{
		Use: "remove NAME", Short: "remove a bucket and keep its files",
		Long: `Stops serving a directory as an S3 bucket. The files stay in the directory. The
bucket's policy, CORS and lifecycle rules are deleted. If the bucket was created
through the S3 API and is empty, its directory is removed too.

Some data exists only in S3: old versions, delete markers, unfinished uploads,
and unmapped objects, such as a//b. If the bucket has such data, the command
fails. With --force, it deletes that data, and still keeps the files. Objects
and versions go to the volume's trash, unless it is off.

To remove a bucket that has object lock, delete its objects first. Even --force
cannot delete a locked version. The command fails when it reaches one.

If you later create a bucket with the same name, the S3 keys that were created
for the old bucket have no access to the new one.

` + exit.Help(exit.OK, exit.Failed, exit.Usage, exit.NotFound, exit.Unavailable),
		Example: "  ashlar bucket remove photos\n  ashlar bucket remove backups --force",
		Args:    command.Args(1, 1), ValidArgsFunction: CompleteBuckets(inv),
		RunE: inv.RunAdmin(func(ctx context.Context, a *admin.Conn, names []string) error {
			return runBucketRemove(ctx, inv, a, names[0], force)
		}),
	}
	c.Flags().BoolVar(&force, "force", false, "delete old versions, delete markers, unfinished uploads and unmapped objects")
	return c
}

func runBucketRemove(ctx context.Context, inv *command.Invocation, a *admin.Conn, name string, force bool) error {
	b, err := a.Bucket(ctx, name)
	if err != nil {
		return err
	}
	keys, _, err := admin.ReadS3Keys(ctx, a)
	if err != nil {
		return err
	}
	if err := removeBucket(ctx, inv, a, b, force); err != nil {
		return err
	}
	if inv.JSON {
		return command.PrintJSON(inv.Out, map[string]any{"name": name, "volume": b.Volume, "path": b.Path})
	}
	inv.Sayf("removed bucket %s; any files remain in %s", name, b.Source())
	for i := range keys {
		if keys[i].BucketIDs[name] == b.ID {
			inv.Sayf("key %s was created for this bucket, and will not have access to a new bucket with the same name", keys[i].Name)
		}
	}
	return nil
}

// removeBucket removes a bucket with a progress bar, and explains a refusal.
func removeBucket(ctx context.Context, inv *command.Invocation, a *admin.Conn, b *admin.BucketInfo, force bool) error {
	entries := func(b *admin.BucketInfo) uint64 { return b.Versions + b.Unmapped + b.Uploads }
	refusal := cmderr.NeedsForcef(command.Failf(ashlar.NotEmpty, "cannot remove bucket %s: some of its data exists only in S3 and would be lost "+
		"(old versions and delete markers: %d; objects whose keys are not valid file paths: %d; unfinished uploads: %d)", b.Name, b.Versions, b.Unmapped, b.Uploads),
		"first copy the data that you need over S3")
	if b.Uploads > 0 && !force { // the masters abort them, as Amazon S3 does
		return refusal
	}
	total, progress := entries(b), &command.Bar{}
	err := a.RemoveBucket(ctx, &b.Bucket, admin.RemoveBucketOptions{KeepFiles: true, Purge: force, Progress: func(remaining *admin.BucketInfo) {
		if !progress.Drawn() {
			progress = command.NewBar(inv, "deleting versions and uploads", total, false)
		}
		progress.Set(total-min(total, entries(remaining)), total)
	}})
	progress.Done(err)
	switch {
	case errors.Is(err, ashlar.NotEmpty) && b.ObjectLock && (force || b.Versions+b.Unmapped == 0):
		return cmderr.Hintf(command.Failf(ashlar.NotEmpty, "cannot remove bucket %s: it has object lock and still contains files", b.Name),
			"delete its objects first; a locked version can be deleted only after its retention has ended")
	case errors.Is(err, ashlar.NotEmpty):
		return refusal
	case errors.Is(err, ashlar.NotOwner):
		return cmderr.Hintf(command.Failf(ashlar.NotOwner, "cannot remove bucket %s: it has a version that is under retention or legal hold", b.Name),
			"wait until the retention has ended or remove the legal hold, then run the command again")
	}
	return err
}
