package policy

import (
	"errors"
	"net/http"
	"net/netip"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/ashlarfs/ashlar/internal/gateway/s3/s3err"
	"github.com/ashlarfs/ashlar/internal/wire"
)

const allowAll = `{"Effect": "Allow", "Principal": "*", "Action": "s3:*", "Resource": "arn:aws:s3:::b/*"}`

func document(statements string) string {
	return `{"Version": "2012-10-17", "Statement": [` + statements + `]}`
}

func conditional(condition string) string {
	return strings.Replace(allowAll, "}", `, "Condition": {`+condition+`}}`, 1)
}

func parse(t *testing.T, statements string) *Policy {
	t.Helper()
	p, err := Parse([]byte("\ufeff\r\n"+document(statements)), "b")
	if err != nil {
		t.Fatalf("%s: %v", statements, err)
	}
	return p
}

func request() *Request {
	now := time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC)
	return &Request{
		Action: "s3:PutObject", Bucket: "b", Key: "home/ann/ä", KeyName: "ann", AccessKey: "AK1",
		Source: netip.MustParseAddr("::ffff:10.1.2.3"), Time: now,
		Header: http.Header{"Referer": {"*"}, "X-Amz-Copy-Source": {"/b/%73ecret"}}, Query: url.Values{"max-keys": {"10"}, "prefix": {""}},
		ExistingTags: []wire.Pair{{Name: "Team", Value: "red"}}, RequestTags: []wire.Pair{{Name: "a"}, {Name: "b"}},
		Lock: wire.ObjectLock{Mode: wire.Governance, Until: now.Add(49 * time.Hour).UnixNano()},
	}
}

func TestStatementsSelectPrincipalsActionsAndResources(t *testing.T) {
	for _, c := range []struct {
		old, new string
		want     Decision
	}{
		{`"*"`, `{"AWS": "*"}`, Allow},
		{`"*"`, `{"AWS": ["bob", "AK1"]}`, Allow},
		{`"*"`, `{"AWS": "arn:aws:iam::123456789012:user/staff/ann"}`, Allow},
		{`"*"`, `{"AWS": "bob"}`, None},
		{`"Allow", "Principal": "*"`, `"Deny", "NotPrincipal": {"AWS": "bob"}`, Deny},
		{`"Allow", "Principal": "*"`, `"Deny", "NotPrincipal": {"AWS": "ann"}`, None},
		{`s3:*`, `S3:put?bject`, Allow},
		{`s3:*`, `s3:Get*`, None},
		{`"Action": "s3:*"`, `"NotAction": "s3:Get*"`, Allow},
		{`"Resource"`, `"NotResource"`, None},
		{`b/*`, `*`, Allow},
		{`b/*`, `b`, None},
		{`b/*`, `b/*/?`, Allow},
		{`b/*`, `b/*/??`, None},
		{`b/*`, `b/HOME/*`, None},
		{`b/*`, `b/home/${aws:username}/*`, Allow},
		{`b/*`, `b/home/${aws:UserAgent, 'ann'}/*`, Allow},
		{`b/*`, `b/${aws:UserAgent}*`, None},
		{`b/*`, `b/${aws:Referer}`, None},
		{`b/*`, `b/${*}`, None},
		{`}`, `}, ` + strings.Replace(allowAll, "Allow", "Deny", 1) + `, ` + allowAll, Deny},
	} {
		if got := parse(t, strings.Replace(allowAll, c.old, c.new, 1)).Evaluate(request()); got != c.want {
			t.Errorf("%s gives %d, want %d", c.new, got, c.want)
		}
	}
	if got := parse(t, strings.Replace(allowAll, `"*"`, `"ann"`, 1)).Evaluate(&Request{Action: "s3:GetObject", Bucket: "b", Key: "k"}); got != None {
		t.Errorf("an anonymous request gives %d", got)
	}
}

var conditions = map[string]bool{
	`"IpAddress": {"aws:SourceIp": ["192.0.2.1", "10.0.0.0/8"]}`:                 true,
	`"NotIpAddress": {"aws:SourceIp": ["192.0.2.1", "10.0.0.0/8"]}`:              false,
	`"Bool": {"aws:SecureTransport": false}`:                                     true,
	`"Bool": {"aws:SecureTransport": "true"}`:                                    false,
	`"StringEquals": {"s3:ExistingObjectTag/Team": "red", "s3:prefix": ""}`:      true,
	`"StringEquals": {"s3:ExistingObjectTag/team": "red"}`:                       false,
	`"StringEquals": {"aws:username": "a*"}`:                                     false,
	`"StringEqualsIgnoreCase": {"AWS:USERNAME": "ANN"}`:                          true,
	`"StringLike": {"s3:x-amz-copy-source": "b/secret*"}`:                        true,
	`"StringLike": {"s3:x-amz-acl": "*"}`:                                        false,
	`"StringNotEquals": {"s3:x-amz-acl": "private"}`:                             true,
	`"StringEqualsIfExists": {"s3:x-amz-acl": "private"}`:                        true,
	`"StringEqualsIfExists": {"s3:object-lock-mode": "COMPLIANCE"}`:              false,
	`"Null": {"s3:x-amz-acl": "true", "aws:username": "false"}`:                  true,
	`"Null": {"s3:if-none-match": "false"}`:                                      false,
	`"NumericLessThanEquals": {"s3:max-keys": 10}`:                               true,
	`"NumericLessThan": {"s3:max-keys": 10}`:                                     false,
	`"NumericEquals": {"s3:object-lock-remaining-retention-days": 3}`:            true,
	`"DateGreaterThan": {"aws:CurrentTime": "2029-12-31T23:59:59Z"}`:             true,
	`"DateLessThan": {"aws:EpochTime": "2030-01-01"}`:                            false,
	`"ForAllValues:StringEquals": {"s3:RequestObjectTagKeys": ["a", "b", "c"]}`:  true,
	`"ForAllValues:StringEquals": {"s3:RequestObjectTagKeys": "a"}`:              false,
	`"ForAllValues:StringEquals": {"s3:x-amz-acl": "a"}`:                         true,
	`"ForAnyValue:StringNotEquals": {"s3:RequestObjectTagKeys": "a"}`:            true,
	`"ForAnyValue:StringNotEquals": {"s3:x-amz-acl": "a"}`:                       false,
	`"Null": {"s3:x-amz-acl": true}, "StringEquals": {"aws:username": "nobody"}`: false,
}

func TestConditionsHoldAsInAWS(t *testing.T) {
	for condition, want := range conditions {
		p := parse(t, conditional(condition))
		if got := p.Evaluate(request()) == Allow; got != want || p.NeedsExistingTags() != strings.Contains(condition, "Existing") {
			t.Errorf("%s is %t, and needs tags: %t", condition, got, p.NeedsExistingTags())
		}
	}
}

func TestUnknownOrInvalidElementsAreRefused(t *testing.T) {
	valid := document(conditional(`"IpAddress": {"aws:SourceIp": "10.0.0.0/8"}`))
	for _, c := range [][2]string{
		{valid, `[]`}, {valid, `{}`}, {valid, document("")}, {valid, valid + "{}"}, {valid, valid + strings.Repeat(" ", SizeMax)},
		{"2012", "2013"}, {"Version", "version"}, {"Condition", "Conditions"}, {"Allow", "allow"}, {`"Allow"`, `["Allow"]`},
		{`"Effect"`, `"Effect": "Deny", "Effect"`}, {`"Action"`, `"NotAction": "s3:*", "Action"`}, {"Principal", "NotPrincipal"},
		{`"*"`, `""`}, {`"*"`, `[]`}, {`"*"`, `"a*"`}, {`"*"`, `{"Service": "a"}`}, {`"*"`, `"arn:aws:iam::1:root"`}, {`"*"`, `"arn:aws:iam::1:user/*"`},
		{"s3:*", "s3:Unknown"}, {"s3:*", "*GetObject"}, {"s3:*", "s3:ListBucket"},
		{"b/*", "other/*"}, {"arn:aws:s3:::", ""}, {"b/*", "b/${unknown}"}, {"b/*", "b/${aws:username"},
		{"IpAddress", "Address"}, {"IpAddress", "NullIfExists"}, {"IpAddress", "Bool"}, {"IpAddress", "DateEquals"},
		{"aws:SourceIp", "aws:SourceVpc"}, {"/8", "/33"}, {`"10.0.0.0/8"`, `[]`}, {`"10.0.0.0/8"`, `null`},
		{valid, strings.Replace(document(conditional(`"StringEquals": {"s3:prefix": "a"}`)), "s3:*", "s3:GetObject", 1)},
	} {
		if _, err := Parse([]byte(strings.Replace(valid, c[0], c[1], 1)), "b"); !errors.Is(err, s3err.MalformedPolicy) {
			t.Errorf("%.60s for %.20s: %v", c[1], c[0], err)
		}
	}
}

func TestAPolicyIsPublicUnlessItLimitsTheCallers(t *testing.T) {
	for statement, want := range map[string]bool{
		allowAll: true,
		strings.Replace(allowAll, "Allow", "Deny", 1):                       false,
		strings.Replace(allowAll, `"*"`, `"ann"`, 1):                        false,
		conditional(`"IpAddress": {"aws:SourceIp": "10.0.0.0/8"}`):          false,
		conditional(`"IpAddress": {"aws:SourceIp": "0.0.0.0/1"}`):           true,
		conditional(`"NotIpAddress": {"aws:SourceIp": "10.0.0.0/8"}`):       true,
		conditional(`"StringEquals": {"aws:userid": "AK1"}`):                false,
		conditional(`"StringEqualsIfExists": {"aws:userid": "AK1"}`):        true,
		conditional(`"StringEquals": {"aws:Referer": "https://a.example"}`): true,
	} {
		if got := parse(t, statement).Public(); got != want {
			t.Errorf("%s: %t", statement, got)
		}
	}
}

func FuzzParse(f *testing.F) {
	f.Add(document(strings.Replace(allowAll, "b/*", "b/${aws:username, 'a'}/?*", 1)))
	for condition := range conditions {
		f.Add(document(conditional(condition)))
	}
	f.Fuzz(func(t *testing.T, text string) {
		p, err := Parse([]byte(text), "b")
		if err != nil && !errors.Is(err, s3err.MalformedPolicy) || p.Evaluate(request()) > Deny || p.Evaluate(&Request{}) > Deny {
			t.Fatal(err)
		}
	})
}

func TestAPolicyInUTF16IsRefused(t *testing.T) {
	text := document(`{"Effect": "Allow", "Principal": "*", "Action": "s3:GetObject", "Resource": "arn:aws:s3:::b/*"}`)
	if _, err := Parse([]byte(text), "b"); err != nil {
		t.Fatal(err)
	}
	wide := "\xff\xfe" + strings.Join(strings.Split(text, ""), "\x00") + "\x00"
	if _, err := Parse([]byte(wide), "b"); err == nil {
		t.Error("a policy that cannot be stored as it is was accepted")
	}
}
