package forms

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/url"
	"path"
	"slices"
	"strings"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/cli/command"
	"github.com/ashlarfs/ashlar/internal/cli/nfscmd"
	"github.com/ashlarfs/ashlar/internal/cli/s3cmd"
	"github.com/ashlarfs/ashlar/internal/config"
	"github.com/ashlarfs/ashlar/internal/monitor/console"
)

func (t *task) askBucket(context.Context) (*console.Questions, error) {
	volume, err := t.volumeQuestion()
	return &console.Questions{
		Intro: "Creates an S3 bucket, and a key that can read and write only the objects of this bucket.", Button: "Create the bucket and the key",
		List: []console.Question{
			{Key: "name", Label: "Name of the bucket", Example: "photos", Required: true, Help: "3 to 63 lowercase letters, digits, dots or hyphens."}, volume,
			{Key: "versioning", Label: "Keep old versions of objects", Control: console.Checkbox},
			{Key: "existing", Label: "Give the key access to the existing files", Control: console.Checkbox, OnError: true},
			{Key: "folder", Label: "Folder", Control: console.FileName, Advanced: true, Help: "The objects are the files in this folder. By default, it has the name of the bucket."},
			{Key: "key", Label: "Name of the key", Advanced: true, Help: "By default, the key has the name of the bucket."},
		},
	}, cmp.Or(t.needGateway("S3"), err)
}

func (t *task) planBucket(ctx context.Context) error {
	name := t.Answers["name"]
	if err := admin.CheckBucketName(name); err != nil {
		return wrongf("name", "%v.", cmp.Or(errors.Unwrap(err), err))
	}
	key := cmp.Or(t.Answers["key"], name)
	if !config.ValidName(key) {
		return wrongf("key", "%s.", config.NameRule)
	}
	dir, err := t.folder("folder", name)
	if err != nil {
		return err
	}
	old, err := t.existingBucket(ctx, name, key)
	if err != nil {
		return err
	}
	fi, err := t.lstat(ctx, dir)
	if err == nil && old == nil {
		err = t.checkOutsideBuckets(ctx, dir)
	}
	switch {
	case err != nil:
		return wrongIf("folder", err)
	case old != nil && old.Source() != dir.Text:
		return wrongf("name", "A bucket with this name already serves %s. Enter another name.", old.Source())
	case fi != nil && t.Answers["existing"] == "":
		return wrongf("existing", "The folder %s already exists. Tick this box to use it, or enter another name.", dir.Text)
	case old != nil:
		t.keep("The bucket %s exists, and keeps its settings", name)
	default:
		t.run("Create the bucket", "bucket create", []string{name, dir.Text}, "versioning", t.Answers["versioning"]).Quiet = true
	}
	t.run("Create the key", "key create", []string{key}, "s3", "true", "bucket", name).Quiet = true
	t.plan.Done, t.plan.Page, t.plan.PageName = "The bucket "+name+" is ready", "/bucket?name="+name, "Show the bucket"
	t.plan.Finish = func(ctx context.Context, printed string) ([]console.Instruction, error) {
		return t.s3Instructions(ctx, name, printed), nil
	}
	return nil
}

// checkOutsideBuckets fails if a bucket in a directory would hide objects of another bucket.
func (t *task) checkOutsideBuckets(ctx context.Context, dir command.VolumePath) error {
	return t.inv.Admin(func(a *admin.Conn) error {
		others, err := a.Buckets(ctx)
		if err != nil {
			return err
		}
		hidden, err := s3cmd.HiddenObjects(ctx, t.inv, others, dir.Volume, path.Join("/", dir.Name))
		if hidden = hidden.WithoutNotices(); len(hidden) > 0 {
			return fmt.Errorf("with a bucket in this folder, %s; choose another folder, or use New bucket on the page S3 buckets", hidden[0].Text)
		}
		return err
	})
}

// existingBucket returns the bucket with a name, or nil. It fails if the name of the key is in use.
func (t *task) existingBucket(ctx context.Context, name, key string) (b *admin.BucketInfo, err error) {
	err = t.inv.Admin(func(a *admin.Conn) error {
		keys, _, err := admin.ReadS3Keys(ctx, a)
		if err != nil {
			return err
		}
		if slices.ContainsFunc(keys, func(k admin.S3Key) bool { return k.Name == key }) {
			return wrongf("key", "A key named %s exists, and its secret cannot be shown again. Enter another name for the new key.", key)
		}
		if b, err = a.Bucket(ctx, name); errors.Is(err, ashlar.NotExist) {
			b, err = nil, nil
		}
		return err
	})
	return b, err
}

// s3Instructions uses the output of "key create". It cannot fail, because the secret is shown only once.
func (t *task) s3Instructions(ctx context.Context, bucket, printed string) []console.Instruction {
	variable := func(name string) string {
		_, rest, _ := strings.Cut(printed, "export "+name+"=")
		value, _, _ := strings.Cut(rest, "\n")
		return strings.Trim(value, "'")
	}
	var endpoints []string
	var authority []byte
	host, fixed := "", true
	_ = t.inv.Admin(func(a *admin.Conn) (err error) { // the text then has a placeholder
		host, fixed = nfscmd.GatewayHost(ctx, a)
		if trust, err := a.Trust(ctx); err == nil {
			authority = trust.Certificate
		}
		endpoints, err = a.S3Endpoints(ctx)
		return err
	})
	byScheme := map[string]string{}
	for _, endpoint := range slices.Backward(endpoints) {
		if u, err := url.Parse(endpoint); err == nil {
			if !fixed {
				u.Host = net.JoinHostPort(host, u.Port())
			}
			byScheme[u.Scheme] = u.String()
		}
	}
	endpoint, id, secret := cmp.Or(byScheme["https"], byScheme["http"], "https://GATEWAY:9443"), variable("AWS_ACCESS_KEY_ID"), variable("AWS_SECRET_ACCESS_KEY")
	out := []console.Instruction{{
		Title: "Settings for the application", Note: "Copy the secret key now. Only this page shows it, and the page expires.",
		Text: fmt.Sprintf("Endpoint:    %s\nRegion:      us-east-1\nBucket:      %s\nAccess key:  %s\nSecret key:  %s\nAddressing:  path style", endpoint, bucket, id, secret),
	}, {
		Title: "AWS command line",
		Text: fmt.Sprintf("export AWS_ACCESS_KEY_ID=%s\nexport AWS_SECRET_ACCESS_KEY=%s\nexport AWS_DEFAULT_REGION=us-east-1\naws --endpoint-url %s s3 ls s3://%s",
			command.ShellQuoted(id), command.ShellQuoted(secret), command.ShellQuoted(endpoint), bucket),
	}}
	if strings.HasPrefix(endpoint, "https:") {
		out = slices.Insert(out, 1, authorityInstruction(authority))
	}
	if len(endpoints) == 0 {
		return append(out, console.Instruction{Title: "No gateway serves S3 yet", Note: "The overview shows the reason. The bucket's page lists the endpoints later."})
	}
	return append(out, failoverAdvice(fixed)...)
}

// authorityInstruction makes an S3 client trust the cluster's CA. Without the certificate, it links to it.
func authorityInstruction(certificate []byte) console.Instruction {
	i := console.Instruction{Title: "Trust the cluster's CA", Note: "Do this on the client, unless the gateways have your own certificate."}
	if len(certificate) == 0 {
		i.Link, i.LinkURL = "Show the CA certificate", "/run/trust/authority?back=/buckets"
	} else {
		i.Text = fmt.Sprintf("cat > ashlar-ca.pem <<EOF\n%sEOF\nexport AWS_CA_BUNDLE=\"$PWD/ashlar-ca.pem\"", certificate)
	}
	return i
}
