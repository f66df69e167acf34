package policy

import (
	"maps"
	"slices"
	"strings"

	"github.com/ashlarfs/ashlar/internal/gateway/s3/s3err"
)

// SizeMax is the largest policy, in bytes.
const SizeMax = 20 << 10

func malformed(format string, args ...any) error { return s3err.MalformedPolicy.New(format, args...) }

var (
	errPrincipal = malformed("Invalid principal in policy")
	errAction    = malformed("Policy has invalid action")
	errResource  = malformed("Policy has invalid resource")
)

type parser struct {
	bucket    string
	variables bool // the version of the policy has variables
	needsTags bool
}

// Parse parses and validates the policy of a bucket. It does not check that the named keys exist.
func Parse(text []byte, bucket string) (*Policy, error) {
	if len(text) > SizeMax {
		return nil, malformed("The policy exceeds the maximum allowed size of %d bytes", SizeMax)
	}
	document, err := decode(text)
	if err != nil {
		return nil, err
	}
	if err := checkElements(document, "Version", "Id", "Statement"); err != nil {
		return nil, err
	}
	version, stated := document["Version"]
	p := parser{bucket: bucket, variables: version == "2012-10-17"}
	switch {
	case stated && !p.variables && version != "2008-10-17":
		return nil, malformed("The policy must contain a valid version string")
	case document["Statement"] == nil:
		return nil, malformed("Missing required field Statement")
	case len(list(document["Statement"])) == 0:
		return nil, malformed("Could not parse the policy: Statement is empty!")
	}
	policy := new(Policy)
	for _, value := range list(document["Statement"]) {
		s, err := p.parseStatement(value)
		if err != nil {
			return nil, err
		}
		policy.statements = append(policy.statements, s)
	}
	policy.needsTags = p.needsTags
	return policy, nil
}

func checkElements(object map[string]any, known ...string) error {
	for _, name := range slices.Sorted(maps.Keys(object)) {
		if !slices.Contains(known, name) {
			return malformed("Unknown field %s", name)
		}
	}
	return nil
}

// either returns the element with a name, or its negation.
func either(object map[string]any, name string) (value any, negated bool, err error) {
	value, plain := object[name]
	not, negated := object["Not"+name]
	switch {
	case plain && negated:
		return nil, false, malformed("A statement cannot have both %s and Not%s", name, name)
	case negated:
		return not, true, nil
	case !plain:
		return nil, false, malformed("Missing required field %s", name)
	}
	return value, false, nil
}

func (p *parser) parseStatement(value any) (s statement, err error) {
	object, ok := value.(map[string]any)
	if !ok {
		return s, malformed("A statement must be a JSON object")
	}
	if err := checkElements(object, "Sid", "Effect", "Principal", "NotPrincipal", "Action", "NotAction", "Resource", "NotResource", "Condition"); err != nil {
		return s, err
	}
	switch effect := object["Effect"]; effect {
	case "Allow", "Deny":
		s.deny = effect == "Deny"
	case nil:
		return s, malformed("Missing required field Effect")
	default:
		return s, malformed("Invalid effect: %v", effect)
	}
	for _, parse := range []func(*statement, map[string]any) error{p.parsePrincipals, p.parseResources, p.parseActions, p.parseConditions} {
		if err := parse(&s, object); err != nil {
			return s, err
		}
	}
	return s, nil
}

func (p *parser) parsePrincipals(s *statement, object map[string]any) error {
	value, negated, err := either(object, "Principal")
	if err != nil {
		return err
	}
	if s.notPrincipal = negated; negated && !s.deny {
		return malformed("NotPrincipal can only be used with the effect Deny")
	}
	if kinds, ok := value.(map[string]any); ok {
		if value = kinds["AWS"]; len(kinds) != 1 {
			return errPrincipal
		}
	}
	for _, name := range stringList(value) {
		if rest, ok := strings.CutPrefix(name, "arn:aws:iam::"); ok {
			_, path, _ := strings.Cut(rest, ":user/")
			if name = path[strings.LastIndex(path, "/")+1:]; name == "*" {
				return errPrincipal
			}
		}
		if name == "" || name != "*" && strings.ContainsAny(name, "*?:/") {
			return errPrincipal
		}
		s.principals = append(s.principals, name)
	}
	if len(s.principals) == 0 || len(s.principals) > 1 && slices.Contains(s.principals, "*") {
		return errPrincipal
	}
	return nil
}

func (p *parser) parseResources(s *statement, object map[string]any) error {
	value, negated, err := either(object, "Resource")
	if err != nil {
		return err
	}
	s.notResource = negated
	for _, arn := range stringList(value) {
		path, ok := strings.CutPrefix(arn, "arn:aws:s3:::")
		bucket, _, _ := strings.Cut(path, "/")
		if !ok && arn != "*" || !glob(wildcards.Replace(bucket), p.bucket) {
			return errResource
		}
		resource, err := p.parsePattern(path, true)
		if err != nil {
			return err
		}
		s.resources = append(s.resources, resource)
	}
	if len(s.resources) == 0 {
		return errResource
	}
	return nil
}

// parseActions also checks that each action applies to one of the resources.
func (p *parser) parseActions(s *statement, object map[string]any) error {
	value, negated, err := either(object, "Action")
	if err != nil {
		return err
	}
	s.notAction = negated
	onBucket, onObjects := s.notResource, s.notResource
	for _, r := range s.resources {
		onBucket = onBucket || r.match(p.bucket, &Request{})
		onObjects = onObjects || r[0].text != p.bucket
	}
	for _, name := range stringList(value) {
		action := wildcards.Replace(strings.ToLower(name))
		matches := func(known string) bool { return glob(action, known) }
		ofBucket, ofObjects := slices.ContainsFunc(bucketActions, matches), slices.ContainsFunc(objectActions, matches)
		if name != "*" && !strings.HasPrefix(action, "s3:") || !ofBucket && !ofObjects {
			return errAction
		}
		if applies := ofBucket && onBucket || ofObjects && onObjects; !applies && !negated {
			return malformed("Action does not apply to any resource(s) in statement")
		}
		s.actions = append(s.actions, pattern{{text: action}})
	}
	if len(s.actions) == 0 {
		return errAction
	}
	return nil
}

func actionNames(names string) []string {
	return strings.Fields(strings.ToLower(strings.Join(append([]string{""}, strings.Fields(names)...), " s3:")))
}

// The actions of Amazon S3, in lower case. They include the actions of unsupported operations,
// so that a policy from AWS can be used unchanged.
var (
	bucketActions = actionNames(`CreateBucket DeleteBucket ListAllMyBuckets ListBucket ListBucketVersions ListBucketMultipartUploads
		GetBucketLocation GetBucketAcl PutBucketAcl GetBucketCORS PutBucketCORS GetBucketPolicy PutBucketPolicy DeleteBucketPolicy
		GetBucketPolicyStatus GetBucketTagging PutBucketTagging GetBucketVersioning PutBucketVersioning
		GetBucketObjectLockConfiguration PutBucketObjectLockConfiguration GetLifecycleConfiguration PutLifecycleConfiguration
		GetBucketOwnershipControls PutBucketOwnershipControls GetBucketPublicAccessBlock PutBucketPublicAccessBlock
		GetBucketLogging PutBucketLogging GetBucketNotification PutBucketNotification GetBucketRequestPayment PutBucketRequestPayment
		GetBucketWebsite PutBucketWebsite DeleteBucketWebsite GetAccelerateConfiguration PutAccelerateConfiguration
		GetAnalyticsConfiguration PutAnalyticsConfiguration GetEncryptionConfiguration PutEncryptionConfiguration
		GetIntelligentTieringConfiguration PutIntelligentTieringConfiguration GetInventoryConfiguration PutInventoryConfiguration
		GetMetricsConfiguration PutMetricsConfiguration GetReplicationConfiguration PutReplicationConfiguration`)
	objectActions = actionNames(`GetObject GetObjectVersion PutObject DeleteObject DeleteObjectVersion AbortMultipartUpload ListMultipartUploadParts
		GetObjectAttributes GetObjectVersionAttributes GetObjectAcl GetObjectVersionAcl PutObjectAcl PutObjectVersionAcl
		GetObjectTagging GetObjectVersionTagging PutObjectTagging PutObjectVersionTagging DeleteObjectTagging DeleteObjectVersionTagging
		GetObjectRetention PutObjectRetention GetObjectLegalHold PutObjectLegalHold BypassGovernanceRetention
		GetObjectTorrent GetObjectVersionTorrent RestoreObject GetObjectVersionForReplication ReplicateObject ReplicateDelete ReplicateTags
		ObjectOwnerOverrideToBucketOwner`)
)
