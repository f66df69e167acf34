package policy

import (
	"math"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/ashlarfs/ashlar/internal/wire"
)

// lookup returns the values of a condition key. It returns none if the request lacks the key.
type lookup func(*Request) []string

// key is a condition key.
type key struct {
	values  lookup
	actions []string // the actions whose requests have the key, or nil for all
	// identity is set if the key identifies the caller.
	identity bool
}

// single returns a lookup for which an empty value means that the key is absent.
func single(value func(*Request) string) lookup {
	return func(r *Request) []string {
		if v := value(r); v != "" {
			return []string{v}
		}
		return nil
	}
}

// header and parameter use only the first value, because the server acts only on that one.
func header(name string) lookup { return single(func(r *Request) string { return r.Header.Get(name) }) }

func parameter(name string) lookup {
	return func(r *Request) []string { return r.Query[name][:min(1, len(r.Query[name]))] }
}

func when(present bool, value string) string {
	if present {
		return value
	}
	return ""
}

// copySource returns BUCKET/KEY in one spelling, so that escaping cannot evade a condition.
func copySource(r *Request) string {
	source := r.Header.Get("X-Amz-Copy-Source")
	if plain, err := url.PathUnescape(source); err == nil {
		source = plain
	}
	return strings.TrimPrefix(source, "/")
}

func retentionDays(r *Request) string {
	days := math.Ceil(time.Unix(0, r.Lock.Until).Sub(r.Time).Hours() / 24)
	return when(r.Lock.Until != 0, strconv.Itoa(int(days)))
}

func principalType(r *Request) string {
	if r.KeyName == "" {
		return "Anonymous"
	}
	return "User"
}

func tagNames(r *Request) (names []string) {
	for _, tag := range r.RequestTags {
		names = append(names, tag.Name)
	}
	return names
}

func tagValue(tags []wire.Pair, name string) []string {
	for _, tag := range tags {
		if tag.Name == name {
			return []string{tag.Value}
		}
	}
	return nil
}

var (
	listActions    = actionNames("ListBucket ListBucketVersions")
	putActions     = actionNames("PutObject")
	aclActions     = actionNames("PutObject PutObjectAcl PutObjectVersionAcl PutBucketAcl CreateBucket")
	taggingActions = actionNames("PutObject PutObjectTagging PutObjectVersionTagging")
	versionActions = actionNames(`GetObjectVersion DeleteObjectVersion GetObjectVersionAttributes GetObjectVersionAcl PutObjectVersionAcl
		GetObjectVersionTagging PutObjectVersionTagging DeleteObjectVersionTagging`)

	lockModes  = map[wire.RetentionMode]string{wire.Governance: "GOVERNANCE", wire.Compliance: "COMPLIANCE"}
	legalHolds = map[wire.LegalHold]string{wire.LegalHoldOn: "ON", wire.LegalHoldOff: "OFF"}
)

const sourceIP = "aws:sourceip"

// keys has the supported condition keys by their names in lower case, except the keys of single tags.
var keys = map[string]key{
	sourceIP: {values: single(func(r *Request) string { return when(r.Source.IsValid(), r.Source.Unmap().WithZone("").String()) })},

	"aws:securetransport":       {values: single(func(r *Request) string { return strconv.FormatBool(r.Secure) })},
	"aws:currenttime":           {values: single(func(r *Request) string { return r.Time.UTC().Format(time.RFC3339) })},
	"aws:epochtime":             {values: single(func(r *Request) string { return strconv.FormatInt(r.Time.Unix(), 10) })},
	"aws:referer":               {values: header("Referer")},
	"aws:useragent":             {values: header("User-Agent")},
	"aws:principaltype":         {values: single(principalType)},
	"aws:principalisawsservice": {values: single(func(r *Request) string { return when(r.KeyName != "", "false") })},
	"aws:username":              {values: single(func(r *Request) string { return r.KeyName }), identity: true},
	"aws:userid":                {values: single(func(r *Request) string { return r.AccessKey }), identity: true},

	"s3:authtype":         {values: single(func(r *Request) string { return r.AuthType })},
	"s3:signatureversion": {values: single(func(r *Request) string { return r.SignatureVersion })},
	"s3:signatureage": {values: single(func(r *Request) string {
		return when(!r.Signed.IsZero(), strconv.FormatInt(r.Time.Sub(r.Signed).Milliseconds(), 10))
	})},
	"s3:tlsversion":           {values: single(func(r *Request) string { return tlsVersions[r.TLSVersion] })},
	"s3:x-amz-content-sha256": {values: header("X-Amz-Content-Sha256")},

	"s3:prefix":    {values: parameter("prefix"), actions: listActions},
	"s3:delimiter": {values: parameter("delimiter"), actions: listActions},
	"s3:max-keys":  {values: parameter("max-keys"), actions: listActions},
	"s3:versionid": {values: parameter("versionId"), actions: versionActions},

	"s3:x-amz-acl":                {values: header("X-Amz-Acl"), actions: aclActions},
	"s3:x-amz-grant-full-control": {values: header("X-Amz-Grant-Full-Control"), actions: aclActions},
	"s3:x-amz-grant-read":         {values: header("X-Amz-Grant-Read"), actions: aclActions},
	"s3:x-amz-grant-read-acp":     {values: header("X-Amz-Grant-Read-Acp"), actions: aclActions},
	"s3:x-amz-grant-write":        {values: header("X-Amz-Grant-Write"), actions: aclActions},
	"s3:x-amz-grant-write-acp":    {values: header("X-Amz-Grant-Write-Acp"), actions: aclActions},

	"s3:x-amz-copy-source":                               {values: single(copySource), actions: putActions},
	"s3:x-amz-metadata-directive":                        {values: header("X-Amz-Metadata-Directive"), actions: putActions},
	"s3:x-amz-storage-class":                             {values: header("X-Amz-Storage-Class"), actions: putActions},
	"s3:x-amz-website-redirect-location":                 {values: header("X-Amz-Website-Redirect-Location"), actions: putActions},
	"s3:x-amz-server-side-encryption":                    {values: header("X-Amz-Server-Side-Encryption"), actions: putActions},
	"s3:x-amz-server-side-encryption-aws-kms-key-id":     {values: header("X-Amz-Server-Side-Encryption-Aws-Kms-Key-Id"), actions: putActions},
	"s3:x-amz-server-side-encryption-customer-algorithm": {values: header("X-Amz-Server-Side-Encryption-Customer-Algorithm"), actions: putActions},

	"s3:if-match":      {values: header("If-Match"), actions: objectActions},
	"s3:if-none-match": {values: header("If-None-Match"), actions: putActions},
	"s3:objectcreationoperation": {actions: putActions, values: single(func(r *Request) string {
		return strconv.FormatBool(!r.Query.Has("uploads") && !r.Query.Has("partNumber"))
	})},
	"s3:requestobjecttagkeys": {values: tagNames, actions: taggingActions},

	"s3:object-lock-mode":                     {values: single(func(r *Request) string { return lockModes[r.Lock.Mode] }), actions: objectActions},
	"s3:object-lock-legal-hold":               {values: single(func(r *Request) string { return legalHolds[r.Lock.LegalHold] }), actions: objectActions},
	"s3:object-lock-remaining-retention-days": {values: single(retentionDays), actions: objectActions},
	"s3:object-lock-retain-until-date": {actions: objectActions, values: single(func(r *Request) string {
		return when(r.Lock.Until != 0, time.Unix(0, r.Lock.Until).UTC().Format(time.RFC3339Nano))
	})},
}

// findKey returns a condition key. Only the name of a tag is case-sensitive.
func (p *parser) findKey(name string) (key, bool) {
	family, tag, _ := strings.Cut(name, "/")
	switch family = strings.ToLower(family); {
	case family == "s3:existingobjecttag" && tag != "":
		p.needsTags = true
		return key{values: func(r *Request) []string { return tagValue(r.ExistingTags, tag) }, actions: objectActions}, true
	case family == "s3:requestobjecttag" && tag != "":
		return key{values: func(r *Request) []string { return tagValue(r.RequestTags, tag) }, actions: taggingActions}, true
	}
	k, ok := keys[strings.ToLower(name)]
	return k, ok
}
