package s3cmd

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/cli/command"
	"github.com/ashlarfs/ashlar/internal/cli/exit"
	"github.com/ashlarfs/ashlar/internal/monitor/table"
	"github.com/ashlarfs/ashlar/internal/siteconfig/schema"
	"github.com/ashlarfs/ashlar/internal/state"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
)

// NewBucket returns `ashlar bucket`.
func NewBucket(inv *command.Invocation) *cobra.Command {
	return command.NewGroup("bucket", "serve directories over S3",
		`Manages S3 buckets. A bucket is a directory in a volume, and the key of an
object is its path below that directory. The same files are visible over S3, on
mounts, over NFS and over SMB.

By default, every gateway serves every bucket on ports 9000 (HTTP) and 9443
(HTTPS). Except for public access, clients need an S3 key (an access key and a
secret) from "ashlar key create --s3". "ashlar trust authority" prints the CA of
the default HTTPS certificate.`,
		`  ashlar bucket create backups main:/backups
  ashlar key create restic --s3 --bucket backups`,
		inv.WithForceFlag(newBucketCreateCmd(inv)), newBucketListCmd(inv), newBucketInfoCmd(inv), inv.WithForceFlag(newBucketSetCmd(inv)), newBucketRetentionCmd(inv), newBucketProxyCmd(inv), newBucketRestoreCmd(inv), newBucketRemoveCmd(inv))
}

func newBucketListCmd(inv *command.Invocation) *cobra.Command {
	return &cobra.Command{
		Use: "list", Short: "list the buckets",
		Long: `Lists the buckets with their directories and settings. If a bucket was created
through the S3 API, OWNER shows the name of the S3 key that created it.

` + exit.Help(exit.OK, exit.Failed, exit.Usage, exit.Unavailable),
		Example: "  ashlar bucket list\n  ashlar bucket list -json",
		Args:    command.Args(0, 0),
		RunE: inv.RunAdmin(func(ctx context.Context, a *admin.Conn, _ []string) error {
			all, err := a.Buckets(ctx)
			if err != nil {
				return err
			}
			if inv.JSON {
				return command.PrintJSON(inv.Out, all)
			}
			PrintBuckets(inv, all)
			return nil
		}),
	}
}

// PrintBuckets prints the table of buckets.
func PrintBuckets(inv *command.Invocation, all []admin.BucketInfo) {
	t := table.New("bucket", "directory", "versioning", "object lock", "access", "owner")
	for i := range all {
		b := &all[i]
		t.Add(table.Ref(table.Bucket, b.Name), b.Source(), b.Versioning, objectLockText(b), bucketAccess(b), b.Owner)
	}
	inv.PrintTable(t)
}

func objectLockText(b *admin.BucketInfo) string {
	switch {
	case !b.ObjectLock:
		return "off"
	case b.Retention == admin.Retention{}:
		return "on"
	}
	return "on, " + b.Retention.String()
}

// bucketAccess lists the ways in which clients get access to a bucket.
func bucketAccess(b *admin.BucketInfo) string {
	access := "keys"
	if b.Policy != "" {
		access += ", policy"
	}
	if b.PublicRead {
		access += ", public read"
	}
	if b.ACLs {
		access += ", ACLs"
	}
	if b.ACLs && b.PublicACL {
		access += ", public listing"
	}
	if b.Block() != (admin.PublicAccessBlock{}) {
		access += " (with public access block)"
	}
	return access
}

func newBucketInfoCmd(inv *command.Invocation) *cobra.Command {
	return &cobra.Command{
		Use: "info NAME", Short: "show the settings, keys and endpoints of a bucket",
		Long: `Shows a bucket's directory, settings, URLs, policy, CORS rules and lifecycle
rules, and the S3 keys that may use it without a policy.

The line "unmapped objects" counts the objects that are not stored at their
key's path, such as a//b. They are visible only over S3.

` + exit.Help(exit.OK, exit.Failed, exit.Usage, exit.NotFound, exit.Unavailable),
		Example: "  ashlar bucket info backups\n  ashlar bucket info backups -json",
		Args:    command.Args(1, 1), ValidArgsFunction: CompleteBuckets(inv),
		RunE: inv.RunAdmin(func(ctx context.Context, a *admin.Conn, names []string) error {
			return runBucketInfo(ctx, inv, a, names[0])
		}),
	}
}

// bucketDetails is the output of "bucket info" and "bucket create" with -json.
type bucketDetails struct {
	*admin.BucketInfo
	Keys      []string `json:"keys"`      // names of the keys that may use the bucket or a part of it
	Endpoints []string `json:"endpoints"` // URLs of the gateways

	ownerRevoked bool
}

func detailsOfBucket(ctx context.Context, a *admin.Conn, b *admin.BucketInfo) (*bucketDetails, error) {
	keys, _, err := admin.ReadS3Keys(ctx, a)
	if err != nil {
		return nil, err
	}
	d := &bucketDetails{BucketInfo: b, Keys: []string{}}
	d.ownerRevoked = !slices.ContainsFunc(keys, func(k admin.S3Key) bool { return k.IsOwner(&b.Bucket) })
	for i := range keys {
		if len(keys[i].Prefixes(&b.Bucket)) > 0 {
			d.Keys = append(d.Keys, keys[i].Name)
		}
	}
	d.Endpoints, err = a.S3Endpoints(ctx)
	return d, err
}

func runBucketInfo(ctx context.Context, inv *command.Invocation, a *admin.Conn, name string) error {
	b, err := a.Bucket(ctx, name)
	if err != nil {
		return err
	}
	d, err := detailsOfBucket(ctx, a, b)
	if err != nil {
		return err
	}
	if inv.JSON {
		return command.PrintJSON(inv.Out, d)
	}
	inv.Sayf("bucket: %s\ndirectory: %s\ncreated: %s", b.Name, b.Source(), b.Created.Local().Format(time.DateTime))
	if b.Owner != "" {
		inv.Sayf("owner: %s", b.Owner+map[bool]string{true: " (revoked)"}[d.ownerRevoked])
	}
	inv.Sayf("versioning: %s\nobject lock: %s\naccess: %s", b.Versioning, objectLockText(b), bucketAccess(b))
	if block := schema.FormatBlock(b.PublicAccessBlock); block != "" {
		inv.Sayf("public access block: %s", block)
	}
	if b.Location != "" {
		inv.Sayf("location: %s", b.Location)
	}
	inv.Sayf("keys: %s\nendpoints: %s", command.OrNone(strings.Join(d.Keys, ", ")), command.OrNone(strings.Join(secureEndpoints(d.Endpoints), " ")))
	inv.Sayf("old versions and delete markers: %d\nunfinished uploads: %d\nunmapped objects: %d", b.Versions, b.Uploads, b.Unmapped)
	for _, tag := range slices.Sorted(maps.Keys(b.Tags)) {
		inv.Sayf("tag: %s=%s", tag, b.Tags[tag])
	}
	sayDocument(inv, "policy", b.Policy)
	sayDocument(inv, "CORS rules", b.CORS)
	sayDocument(inv, "lifecycle rules", b.Lifecycle)
	return nil
}

// sayDocument prints an indented text under a title, unless the text is empty.
func sayDocument(inv *command.Invocation, title, text string) {
	if text == "" {
		return
	}
	inv.Sayf("%s:", title)
	for line := range strings.Lines(text) {
		fmt.Fprintf(inv.Out, "  %s\n", ashlar.Escaped(strings.ReplaceAll(strings.TrimRight(line, "\r\n"), "\t", "  ")))
	}
}

// AwaitCaches waits until no gateway can admit a request by the rights from before a change.
func AwaitCaches(ctx context.Context) { clock.Sleep(ctx, clock.Real, state.S3CacheAge) }

// s3StartTimeout is how long a command waits for a gateway to open its S3 ports.
const s3StartTimeout = 2 * time.Second

// AwaitGateways returns the endpoints of the gateways, which open their ports only after the first bucket or
// S3 key is created. If there are none, it prints the next step on standard error. It does not
// fail, because the command's change has already taken effect.
func AwaitGateways(ctx context.Context, inv *command.Invocation, a *admin.Conn) []string {
	ctx, cancel := context.WithTimeout(ctx, s3StartTimeout)
	defer cancel()
	if inv.WarnOfNoGateway(ctx, a, "S3") {
		return []string{}
	}
	for {
		if endpoints, _ := a.S3Endpoints(ctx); len(endpoints) > 0 {
			return endpoints
		}
		select {
		case <-time.After(command.PollEvery / 4):
		case <-ctx.Done():
			fmt.Fprintln(inv.Err, "ashlar: no gateway serves S3 yet; run `ashlar status` to see the reason")
			return []string{}
		}
	}
}

// CompleteBuckets offers the names of the buckets.
func CompleteBuckets(inv *command.Invocation) cobra.CompletionFunc {
	return inv.Complete(func(ctx context.Context, a *admin.Conn) (names []string, _ error) {
		all, _, err := admin.ReadBuckets(ctx, a)
		for i := range all {
			names = append(names, all[i].Name)
		}
		return names, err
	})
}
