package keycmd

import (
	"cmp"
	"context"
	"fmt"
	"net/netip"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/cli/command"
	"github.com/ashlarfs/ashlar/internal/cli/s3cmd"
	"github.com/ashlarfs/ashlar/internal/config"
	"github.com/ashlarfs/ashlar/internal/siteconfig/field"
	"github.com/ashlarfs/ashlar/internal/siteconfig/schema"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
)

// S3SecretEnv holds the secret for --access-key.
const S3SecretEnv = "ASHLAR_S3_SECRET_KEY"

const s3KeyHelp = `With --s3, the command creates a key for the S3 API instead. It prints the
access key, the secret, the HTTPS endpoint and the cluster's CA certificate as
shell commands. To see the secret again, run "ashlar config export --secrets".

An S3 key may use the buckets that you list with --bucket. "--bucket
BUCKET/PREFIX" allows only the objects whose names begin with PREFIX. "--bucket
'*'" allows all present and future buckets. If you remove a bucket and reuse its
name, list it again with "ashlar key set". A bucket policy can allow more.

An S3 key is data-only: it can use objects, but cannot configure buckets. With
--configure, a key for a whole bucket may also change its policy, lifecycle
rules and versioning, and turn on object lock.

File permissions also apply to S3 requests. By default, an S3 key acts as the
user who owns the bucket's directory. Use --uid and --gid to choose another user.

With --create-in, the key may create buckets through the S3 API, and owns those
buckets. An owner may configure them, and bypass governance retention.

A new S3 key does not get the buckets of a revoked key with the same name, or
the rights that existing bucket policies give to that name. To hand them over,
add --inherit. The gateways refuse an expired S3 key until you extend it.

To reuse credentials from another S3 server, give --access-key. Its secret is
read from --secret-file, or else from ` + S3SecretEnv + `, or else from the
terminal or standard input.

`

// s3KeyOptions are the flags of "key create" for an S3 key.
type s3KeyOptions struct {
	enabled, configure, inherit bool
	secretFile                  string
	key                         *schema.S3Key
}

func (o *s3KeyOptions) addFlags(inv *command.Invocation, c *cobra.Command) {
	for _, row := range schema.S3Keys.OfCreate() {
		c.Flag(row.Flag).Usage = "with --s3: " + c.Flag(row.Flag).Usage
	}
	f := c.Flags()
	f.BoolVar(&o.enabled, "s3", false, "create an access key and a secret for the S3 API")
	f.BoolVar(&o.configure, "configure", false, "with --s3: also allow configuring the listed buckets, which includes publishing and locking them")
	f.BoolVar(&o.inherit, "inherit", false, "with --s3: take over the buckets and policy rights of earlier keys with this name")
	f.StringVar(&o.secretFile, "secret-file", "", "with --access-key: read the secret from this file")
	inv.CompleteFlag(c, "bucket", s3cmd.CompleteBuckets(inv))
}

// checkKind refuses the flags that apply only to the other kind of key.
func (o *s3KeyOptions) checkKind(c *cobra.Command, given field.Changes) error {
	for _, row := range command.Rows(c) {
		switch {
		case !given.Has(row.Flag):
		case o.enabled && schema.S3Keys.ByFlag(row.Flag) == nil:
			return cmderr.Usagef("--%s cannot be combined with --s3", row.Flag)
		case !o.enabled && schema.ClientKeys.ByFlag(row.Flag) == nil:
			return cmderr.Usagef("--%s requires --s3", row.Flag)
		}
	}
	for _, flag := range []string{"configure", "inherit", "secret-file"} {
		if !o.enabled && c.Flags().Changed(flag) {
			return cmderr.Usagef("--%s requires --s3", flag)
		}
	}
	return nil
}

// check refuses flags that are wrong in every cluster, completes the key, and reads its secret.
func (o *s3KeyOptions) check(inv *command.Invocation, c *cobra.Command, given field.Changes) error {
	switch err := o.checkKind(c, given); {
	case err != nil || !o.enabled:
		return err
	case !given.Has("bucket", "create-in"):
		return cmderr.Usagef("--s3 requires --bucket or --create-in; use --bucket '*' to allow all buckets")
	case o.secretFile != "" && !given.Has("access-key"):
		return cmderr.Usagef("--secret-file requires --access-key")
	}
	if err := completeRights(inv, c, given, o.configure); err != nil {
		return err
	}
	o.key = schema.S3Keys.New(given)
	o.key.Configure = !o.key.DataOnly
	prompt := ""
	if o.key.AccessKey != "" {
		prompt = "secret for " + o.key.AccessKey
	}
	secret, err := inv.ReadSecret(o.secretFile, S3SecretEnv, prompt)
	o.key.SecretKey = string(secret)
	return err
}

// completeRights checks the rights of an S3 key that "key create" or "key set" is given. It turns --configure
// into --data-only, and a local path into VOLUME:/PATH.
func completeRights(inv *command.Invocation, c *cobra.Command, given field.Changes, configure bool) error {
	k := schema.S3Keys.New(given)
	switch {
	case given.Has("data-only") && c.Flags().Changed("configure") && k.DataOnly == configure:
		return cmderr.Usagef("--data-only and --configure contradict each other; give one of them")
	case given.Has("data-only") && k.DataOnly && k.CreateIn != "":
		return cmderr.Usagef("--data-only cannot be combined with --create-in, because a key may configure the buckets that it creates")
	case given.Has("uid") != given.Has("gid"):
		return cmderr.Usagef("--uid and --gid must be given together")
	}
	for _, entry := range k.Buckets {
		if entry != admin.AllBuckets && strings.HasSuffix(entry, "*") {
			return cmderr.Usagef("invalid --bucket %q: wildcards are not supported; write a prefix without *, such as backups/host1/", entry)
		}
	}
	if c.Flags().Changed("configure") {
		if err := given.Add(schema.S3Keys.ByFlag("data-only"), strconv.FormatBool(!configure)); err != nil {
			return err
		}
	}
	if k.CreateIn == "" {
		return nil
	}
	dir, err := command.LocateDirectory(inv, k.CreateIn)
	if err != nil {
		return err
	}
	return given.Add(schema.S3Keys.ByFlag("create-in"), dir.Volume+":/"+dir.Name)
}

// runS3KeyCreate creates an S3 key. It writes the credentials to file, or prints them if that is "-".
func runS3KeyCreate(ctx context.Context, inv *command.Invocation, a *admin.Conn, name, file string, o *keyOptions) error {
	buckets, _, err := admin.ReadBuckets(ctx, a)
	if err != nil {
		return err
	}
	k := &o.s3.key.S3Key
	k.Name, k.ReadOnly, k.From, k.Owner, k.Expires = name, o.key.ReadOnly, o.key.From, o.key.Owner, o.key.Expires
	secret, err := a.CreateS3Key(ctx, k, o.s3.key.SecretKey)
	if err != nil {
		return err
	}
	if o.s3.inherit {
		buckets = inheritForNewKey(ctx, inv, a, k, buckets)
	}
	for i := range buckets {
		if k.CouldInherit(&buckets[i]) {
			fmt.Fprintf(inv.Err, "ashlar: bucket %s refers to an earlier key named %s; to give those rights to the new key, run `ashlar key set %[2]s --inherit`\n", buckets[i].Name, name)
		}
	}
	endpoints := s3cmd.AwaitGateways(ctx, inv, a)
	rights := s3KeyRights(k, buckets) + untilText(k.Expires)
	text := fmt.Appendf(nil, "# key %s may %s\nexport AWS_ACCESS_KEY_ID=%s\nexport AWS_SECRET_ACCESS_KEY=%s\n",
		name, ashlar.Escaped(rights), command.ShellQuoted(k.AccessKey), command.ShellQuoted(secret))
	if len(endpoints) > 0 {
		text = append(text, s3cmd.EndpointCommands(ctx, a, endpoints[0])...)
	}
	result := map[string]any{"name": name, "id": k.AccessKey, "access_key": k.AccessKey, "endpoints": endpoints}
	if file == "-" {
		if result["secret_key"] = secret; inv.JSON {
			return command.PrintJSON(inv.Out, result)
		}
		_, err = inv.Out.Write(text)
		return err
	}
	if err := config.WriteFile(file, text, 0o600); err != nil {
		return cmderr.Hintf(err, "the key was created but not saved: run `ashlar key revoke %s`, then create it again", name)
	}
	if result["file"] = file; inv.JSON {
		return command.PrintJSON(inv.Out, result)
	}
	inv.Sayf("key %s may %s\nwritten: %s\nnext: load the file into a shell with the command `.`, or copy its values to the S3 client", name, rights, file)
	return nil
}

// inheritForNewKey returns the buckets after a key has inherited its rights. It only warns of a failure, because
// the key's secret must still be shown.
func inheritForNewKey(ctx context.Context, inv *command.Invocation, a *admin.Conn, k *admin.S3Key, before []admin.Bucket) []admin.Bucket {
	_, err := a.InheritS3Rights(ctx, k)
	after, _, readErr := admin.ReadBuckets(ctx, a)
	if err = cmp.Or(err, readErr); err != nil {
		fmt.Fprintf(inv.Err, "ashlar: warning: cannot hand over the rights of earlier keys: %v\n", err)
		return before
	}
	s3cmd.AwaitCaches(ctx)
	return after
}

// s3KeyBuckets describes the buckets that a key lists, and names those that it owns.
func s3KeyBuckets(k *admin.S3Key, buckets []admin.Bucket) (scope, owned []string) {
	exists := map[uint64]bool{}
	for i := range buckets {
		if exists[buckets[i].ID] = true; k.Owns(&buckets[i]) {
			owned = append(owned, buckets[i].Name)
		}
	}
	for _, entry := range k.Buckets {
		switch name, _, _ := strings.Cut(entry, "/"); {
		case entry == admin.AllBuckets:
			scope = append(scope, "all buckets")
		case !exists[k.BucketIDs[name]]:
			scope = append(scope, entry+" (removed)")
		default:
			scope = append(scope, entry)
		}
	}
	return scope, owned
}

// s3KeyRights describes the rights of an S3 key in a cluster with the given buckets.
func s3KeyRights(k *admin.S3Key, buckets []admin.Bucket) string {
	scope, owned := s3KeyBuckets(k, buckets)
	var rights []string
	add := func(applies bool, format string, a ...any) {
		if applies {
			rights = append(rights, fmt.Sprintf(format, a...))
		}
	}
	add(len(scope) > 0 && k.ReadOnly, "read %s", strings.Join(scope, " "))
	add(len(scope) > 0 && !k.ReadOnly, "read and write %s", strings.Join(scope, " "))
	add(k.Configures() && !k.DataOnly, "configure buckets")
	add(k.DataOnly && !k.ReadOnly && len(scope) > 0, "data only")
	add(k.CreateIn != "", "create buckets in %s", k.CreateIn)
	add(len(owned) > 0, "manage its own buckets (%d)", len(owned))
	add(k.BypassGovernance, "bypass governance retention")
	cred, asOwner := k.Cred()
	add(!asOwner, "as %d:%d", cred.UID, cred.GID)
	add(len(k.From) > 0, "from %s", strings.Trim(fmt.Sprint(k.From), "[]"))
	return "use S3: " + strings.Join(rights, ", ")
}

// keyEntry is an entry of "key list".
type keyEntry struct {
	admin.Key
	S3     *s3KeyEntry `json:"s3,omitempty"` // nil unless the key is an S3 key
	rights string
}

// s3KeyEntry has the additional fields of an S3 key. It omits the encrypted secret.
type s3KeyEntry struct {
	AccessKey        string   `json:"access_key"`
	Buckets          []string `json:"buckets"`
	UID              *uint32  `json:"uid,omitempty"`
	GID              *uint32  `json:"gid,omitempty"`
	CreateIn         string   `json:"create_in,omitempty"`
	BypassGovernance bool     `json:"bypass_governance"`
	DataOnly         bool     `json:"data_only"`
	Configures       bool     `json:"configures_buckets"`
}

// listS3Keys returns the entries of "key list" for the S3 keys.
func listS3Keys(ctx context.Context, a *admin.Conn, withRevoked bool) ([]keyEntry, error) {
	keys, _, err := admin.ReadS3Keys(ctx, a)
	if err != nil {
		return nil, err
	}
	buckets, _, err := admin.ReadBuckets(ctx, a)
	if err != nil {
		return nil, err
	}
	uses, err := a.S3KeyUses(ctx)
	if err != nil {
		return nil, err
	}
	entries := make([]keyEntry, len(keys))
	for i := range keys {
		k := &keys[i]
		entries[i] = keyEntry{
			Key: admin.Key{
				Name: k.Name, ID: k.AccessKey, Volumes: []string{}, ReadOnly: k.ReadOnly, From: append([]netip.Prefix{}, k.From...),
				Created: k.Created.Local(), By: k.By, Owner: k.Owner, Expires: k.Expires.Local(), LastUsed: uses[k.AccessKey],
			},
			S3:     &s3KeyEntry{k.AccessKey, k.Buckets, k.UID, k.GID, k.CreateIn, k.BypassGovernance, k.DataOnly, k.Configures()},
			rights: s3KeyRights(k, buckets),
		}
		if k.Expired(time.Now()) {
			entries[i].rights = "nothing: expired"
		}
	}
	if !withRevoked {
		return entries, nil
	}
	revoked, err := admin.ReadRevokedKeys(ctx, a)
	for _, r := range revoked {
		if r.S3 {
			k := admin.Key{Name: r.Name, ID: r.ID, Volumes: []string{}, From: []netip.Prefix{}, Revoked: r.Revoked.Local(), LastUsed: uses[r.ID]}
			entries = append(entries, keyEntry{k, &s3KeyEntry{AccessKey: r.ID, Buckets: []string{}}, "nothing: revoked " + field.FormatTime(r.Revoked)})
		}
	}
	return entries, err
}
