package schema

import (
	"errors"
	"fmt"
	"net/netip"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/siteconfig/field"
)

// Buckets describes an S3 bucket.
var Buckets = field.NewTable(func(b *admin.BucketInfo) field.Fields {
	return field.Fields{
		{Var: &b.Name, Is: field.Required, Help: "name of the bucket"},
		{Var: &b.Volume, Is: field.Required | field.Fixed, Help: "volume that contains the directory"},
		{Var: &b.Path, Is: field.Required | field.Fixed, Help: "path of the directory in the volume"},
		{
			Var: &b.Versioning, Flag: "versioning", Is: field.Kept | field.SetOnly, Default: admin.VersioningOff,
			Choices: words(admin.VersioningEnabled, admin.VersioningSuspended), Help: "set versioning to enabled or suspended",
		},
		{Var: &b.Versioning, Flag: "versioning", Is: field.CreateOnly, Type: field.Bool, Syntax: field.Custom(formatEnabled, parseEnabled), Help: "keep the old versions of objects"},
		{Var: &b.ObjectLock, Flag: "object-lock", Help: "allow locking objects against changes and deletion; this is permanent"},
		{
			Var: &b.Retention, Flag: "retention", Zero: "none", Syntax: field.Custom(formatRetention, ParseRetention),
			Help: "lock new objects by default, as `MODE:PERIOD`, or none; requires object lock",
		},
		{Var: &b.PublicRead, Flag: "public-read", Help: "allow anyone to read world-readable objects without a key, but not to list them"},
		{Var: &b.ACLs, Flag: "acls", Help: "let keys publish objects with the ACL public-read"},
		{
			Var: &b.PublicAccessBlock, Flag: "block-public-access", Is: field.Open, Zero: "none", Choices: append([]string{"all", "none"}, blockNames...),
			Syntax: field.Custom(FormatBlock, parseBlock), Help: "public access block: all, none, or `SETTINGS` such as BlockPublicAcls,IgnorePublicAcls",
		},
		{Var: &b.Location, Flag: "location", Is: field.Kept, Zero: "none", Check: field.Valid(admin.CheckBucketLocation), Help: "the `REGION` that the bucket reports, or none"},
		{Var: &b.Policy, Help: "bucket policy, as JSON"},
		{Var: &b.CORS, Help: "CORS configuration, as XML"},
		{Var: &b.Lifecycle, Help: "lifecycle configuration, as XML"},
		{Var: &b.Tags, Help: "tags of the bucket"},
		{Var: &b.PublicACL, Help: "the bucket has the ACL public-read"},
		{Var: &b.Owner, Is: field.Kept, Help: "name of the key that has created the bucket through the S3 API"},
		{Var: &b.OwnerID, Help: "access key of the owner"},
		{Var: &b.PolicyByOwner, Help: "the owner has set the policy"},
		{Var: &b.PolicyKeys, Help: "access keys of the keys with a reused name that the policy means"},
		{Var: &b.ID, Is: field.State, Help: "number that distinguishes the bucket from an earlier one with its name"},
		{Var: &b.Created, Is: field.State, Help: "time of creation"},
		{Var: &b.Versions, Is: field.State, Help: "number of old versions and delete markers"},
		{Var: &b.Uploads, Is: field.State, Help: "number of unfinished multipart uploads"},
		{Var: &b.Unmapped, Is: field.State, Help: "number of objects whose keys are not valid paths"},
	}
})

// S3 has the settings that apply to all buckets.
type S3 struct {
	MaxRetentionDays uint32         `json:"max_retention_days"`
	TrustedProxies   []netip.Prefix `json:"trusted_proxies"`
}

// S3Services describes the settings that apply to all buckets.
var S3Services = field.NewTable(func(s *S3) field.Fields {
	return field.Fields{
		{Var: &s.MaxRetentionDays, Is: field.Kept, Help: "maximum retention of new object locks"},
		{Var: &s.TrustedProxies, Help: "proxies that may report a client's address"},
	}
})

func formatEnabled(v admin.Versioning) string {
	return strconv.FormatBool(v == admin.VersioningEnabled)
}

func parseEnabled(text string) (admin.Versioning, error) {
	if on, err := strconv.ParseBool(text); !on {
		return admin.VersioningOff, err
	}
	return admin.VersioningEnabled, nil
}

func formatRetention(r admin.Retention) string {
	switch {
	case r.Years > 0:
		return fmt.Sprintf("%s:%dy", r.Mode, r.Years)
	case r.Days > 0:
		return fmt.Sprintf("%s:%dd", r.Mode, r.Days)
	}
	return "none"
}

var retentionSyntax = regexp.MustCompile(`^(governance|compliance):([1-9][0-9]{0,5})([dy])$`)

// ParseRetention reads a mode and a period, such as compliance:30d.
func ParseRetention(text string) (admin.Retention, error) {
	m := retentionSyntax.FindStringSubmatch(strings.ToLower(text))
	if m == nil {
		return admin.Retention{}, errors.New("must be none, or a mode and a period such as compliance:30d or governance:1y")
	}
	n, _ := strconv.ParseUint(m[2], 10, 32) // at most six digits
	if m[3] == "y" {
		return admin.Retention{Mode: admin.RetentionMode(m[1]), Years: uint32(n)}, nil
	}
	return admin.Retention{Mode: admin.RetentionMode(m[1]), Days: uint32(n)}, nil
}

var blockNames = []string{"BlockPublicAcls", "IgnorePublicAcls", "BlockPublicPolicy", "RestrictPublicBuckets"}

// blockSettings returns the settings in the order of blockNames.
func blockSettings(b *admin.PublicAccessBlock) []*bool {
	return []*bool{&b.BlockPublicACLs, &b.IgnorePublicACLs, &b.BlockPublicPolicy, &b.RestrictPublicBuckets}
}

// FormatBlock lists the settings of a public access block that are on. The block may be nil.
func FormatBlock(b *admin.PublicAccessBlock) string {
	var on []string
	for i, name := range blockNames {
		if b != nil && *blockSettings(b)[i] {
			on = append(on, name)
		}
	}
	return strings.Join(on, ", ")
}

func parseBlock(text string) (*admin.PublicAccessBlock, error) {
	b := new(admin.PublicAccessBlock)
	for word := range strings.SplitSeq(text, ",") {
		word = strings.TrimSpace(word)
		switch i := slices.IndexFunc(blockNames, func(name string) bool { return strings.EqualFold(name, word) }); {
		case i >= 0:
			*blockSettings(b)[i] = true
		case strings.EqualFold(word, "all"):
			*b = admin.PublicAccessBlock{BlockPublicACLs: true, IgnorePublicACLs: true, BlockPublicPolicy: true, RestrictPublicBuckets: true}
		default:
			return nil, errors.New("must be all, none, or some of " + strings.Join(blockNames, ","))
		}
	}
	return b, nil
}
