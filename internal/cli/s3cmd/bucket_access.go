package s3cmd

import (
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/cli/command"
	"github.com/ashlarfs/ashlar/internal/gateway/s3/policy"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
)

// BlockFlag is the name of the flag that blocks public access.
const BlockFlag = "block-public-access"

// accessFlags are the flags that "bucket create" and "bucket set" share.
type accessFlags struct {
	acls            bool
	block, location string

	hasACLs, hasBlock, hasLocation bool // the flag was given
	parsedBlock                    *admin.PublicAccessBlock
}

var blockNames = []string{"BlockPublicAcls", "IgnorePublicAcls", "BlockPublicPolicy", "RestrictPublicBuckets"}

// blockSettings returns the settings in the order of blockNames.
func blockSettings(b *admin.PublicAccessBlock) []*bool {
	return []*bool{&b.BlockPublicACLs, &b.IgnorePublicACLs, &b.BlockPublicPolicy, &b.RestrictPublicBuckets}
}

func (o *accessFlags) register(inv *command.Invocation, c *cobra.Command) {
	f := c.Flags()
	f.BoolVar(&o.acls, "acls", false, "let keys publish objects with the ACL public-read")
	f.StringVar(&o.block, BlockFlag, "", "public access block: all, none, or `SETTINGS` such as BlockPublicAcls,IgnorePublicAcls")
	f.StringVar(&o.location, "location", "", "the `REGION` that the bucket reports, or none")
	inv.CompleteFlag(c, BlockFlag, cobra.FixedCompletions(append([]string{"all", "none"}, blockNames...), cobra.ShellCompDirectiveNoFileComp))
}

// parse validates the flags.
func (o *accessFlags) parse(c *cobra.Command) error {
	f := c.Flags()
	o.hasACLs, o.hasBlock, o.hasLocation = f.Changed("acls"), f.Changed(BlockFlag), f.Changed("location")
	if o.hasBlock && !strings.EqualFold(strings.TrimSpace(o.block), "none") {
		o.parsedBlock = new(admin.PublicAccessBlock)
		for word := range strings.SplitSeq(o.block, ",") {
			known := false
			for i, setting := range blockSettings(o.parsedBlock) {
				if word = strings.TrimSpace(word); strings.EqualFold(word, "all") || strings.EqualFold(word, blockNames[i]) {
					*setting, known = true, true
				}
			}
			if !known {
				return cmderr.Usagef("invalid --%s %q: must be all, none, or some of %s", BlockFlag, o.block, strings.Join(blockNames, ","))
			}
		}
	}
	if strings.EqualFold(o.location, "none") {
		o.location = ""
	}
	return admin.CheckBucketLocation(o.location)
}

// apply changes the settings whose flags were given.
func (o *accessFlags) apply(b *admin.Bucket) {
	if o.hasACLs {
		b.ACLs = o.acls
	}
	if o.hasBlock {
		b.PublicAccessBlock = o.parsedBlock
	}
	if o.hasLocation {
		b.Location = o.location
	}
}

func isPublicPolicy(text, bucket string) bool {
	p, err := policy.Parse([]byte(text), bucket)
	return err == nil && p.Public()
}

// checkBlock refuses to turn on public read or to set a public policy if the bucket's public access block forbids that.
func (o *accessFlags) checkBlock(b admin.Bucket, publicRead bool, policyText string) error {
	if o.apply(&b); b.Block().BlockPublicPolicy && (publicRead || isPublicPolicy(policyText, b.Name)) {
		return cmderr.Hintf(command.Failf(ashlar.Conflict, "cannot make bucket %s public: its public access block has BlockPublicPolicy", b.Name),
			"to allow public access, use --%s none --force", BlockFlag)
	}
	return nil
}

// warnOfPrivateACL warns if an application would wrongly rely on the ACL private.
func warnOfPrivateACL(inv *command.Invocation, b *admin.Bucket) {
	if b.ACLs && !b.Block().RestrictPublicBuckets && (b.PublicRead || isPublicPolicy(b.Policy, b.Name)) {
		fmt.Fprintf(inv.Err, "ashlar: warning: bucket %s has public read or a public policy, from which the ACL private hides no object\n", b.Name)
	}
}

// BlockText lists the settings of the public access block that are on.
func BlockText(b admin.PublicAccessBlock) string {
	settings := blockSettings(&b)
	return strings.Join(slices.DeleteFunc(slices.Clone(blockNames), func(name string) bool { return !*settings[slices.Index(blockNames, name)] }), ", ")
}
