package s3cmd

import (
	"fmt"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/cli/command"
	"github.com/ashlarfs/ashlar/internal/gateway/s3/policy"
	"github.com/ashlarfs/ashlar/internal/siteconfig/field"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
)

func isPublicPolicy(text, bucket string) bool {
	p, err := policy.Parse([]byte(text), bucket)
	return err == nil && p.Public()
}

// checkBlock refuses to turn on public read or to set a public policy if the bucket's public access block forbids that.
// b has the given changes.
func checkBlock(b *admin.Bucket, given field.Changes, policyText string) error {
	if b.Block().BlockPublicPolicy && (b.PublicRead && given.Has("public-read") || isPublicPolicy(policyText, b.Name)) {
		return cmderr.Hintf(command.Failf(ashlar.Conflict, "cannot make bucket %s public: its public access block has BlockPublicPolicy", b.Name),
			"to allow public access, use --block-public-access none --force")
	}
	return nil
}

// warnOfPrivateACL warns if an application would wrongly rely on the ACL private.
func warnOfPrivateACL(inv *command.Invocation, b *admin.Bucket) {
	if b.ACLs && !b.Block().RestrictPublicBuckets && (b.PublicRead || isPublicPolicy(b.Policy, b.Name)) {
		fmt.Fprintf(inv.Err, "ashlar: warning: bucket %s has public read or a public policy, from which the ACL private hides no object\n", b.Name)
	}
}
