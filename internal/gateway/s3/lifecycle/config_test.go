package lifecycle

import (
	"bytes"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/ashlarfs/ashlar/internal/gateway/s3/s3err"
	"github.com/ashlarfs/ashlar/internal/wire"
)

const (
	oneDay     = "<Expiration><Days>1</Days></Expiration>"
	markers    = "<Expiration><ExpiredObjectDeleteMarker>true</ExpiredObjectDeleteMarker></Expiration>"
	keepTwo    = "<NoncurrentVersionExpiration><NoncurrentDays>1</NoncurrentDays><NewerNoncurrentVersions>2</NewerNoncurrentVersions></NoncurrentVersionExpiration>"
	abort      = "<AbortIncompleteMultipartUpload><DaysAfterInitiation>1</DaysAfterInitiation></AbortIncompleteMultipartUpload>"
	tag        = "<Tag><Key>k</Key><Value>v</Value></Tag>"
	everything = "<Filter/>"
)

func document(rules ...string) string {
	const begin, end = "<Rule><Status>Enabled</Status>", "</Rule>"
	return "<LifecycleConfiguration>" + begin + strings.Join(rules, end+begin) + end + "</LifecycleConfiguration>"
}

var documents = map[string]error{
	document(everything+oneDay+keepTwo+abort, "<Prefix></Prefix>"+markers): nil,

	document(oneDay): s3err.MalformedXML,
	document("<Filter><Prefx>a</Prefx></Filter>" + oneDay):                s3err.MalformedXML,
	document("<Filter><And><Prefx>a</Prefx></And></Filter>" + oneDay):     s3err.MalformedXML,
	document("<Filter><Prefix>a</Prefix>" + tag + "</Filter>" + oneDay):   s3err.MalformedXML,
	document("<Filter>logs/</Filter>" + oneDay):                           s3err.MalformedXML,
	document("<Prefix><Value>a</Value></Prefix>" + oneDay):                s3err.MalformedXML,
	document("<Prefix>a</Prefix>" + everything + oneDay):                  s3err.MalformedXML,
	document(everything + oneDay + oneDay):                                s3err.MalformedXML,
	document(everything + "<Expiration/>"):                                s3err.MalformedXML,
	strings.Replace(document(everything+oneDay), "Enabled", "enabled", 1): s3err.MalformedXML,
	document(everything):                                                                           s3err.InvalidRequest,
	document("<Filter>" + tag + "</Filter>" + abort):                                               s3err.InvalidRequest,
	document("<Filter>" + tag + "</Filter>" + markers):                                             s3err.InvalidRequest,
	document("<Filter><And>" + tag + tag + "</And></Filter>" + oneDay):                             s3err.InvalidRequest,
	document(everything + "<Expiration><Days>0</Days></Expiration>"):                               s3err.InvalidArgument,
	document(everything + "<Expiration><Date>2030-01-01T01:00:00Z</Date></Expiration>"):            s3err.InvalidArgument,
	document("<ID>a</ID>"+everything+oneDay, "<ID>a</ID>"+everything+abort):                        s3err.InvalidArgument,
	document("<ID>" + strings.Repeat("a", IDMax+1) + "</ID>" + everything + oneDay):                s3err.InvalidArgument,
	document(everything + "<Transition><Days>1</Days><StorageClass>G</StorageClass></Transition>"): s3err.NotImplemented,
}

func TestConfigurationsAreValidated(t *testing.T) {
	for text, want := range documents {
		if _, err := Parse([]byte(text)); !errors.Is(err, want) {
			t.Errorf("%s: %v, want %v", text, err, want)
		}
	}
}

func TestTheEarliestMatchingRuleSetsTheDate(t *testing.T) {
	c, err := Parse([]byte(strings.Replace(document(
		everything+oneDay,
		"<ID>three days</ID><Prefix>a</Prefix><Expiration><Days>3</Days></Expiration>"+abort,
		"<ID>and</ID><Filter><And><Prefix>a</Prefix>"+tag+"<ObjectSizeGreaterThan>5</ObjectSizeGreaterThan><ObjectSizeLessThan>7</ObjectSizeLessThan></And></Filter>"+oneDay,
		"<ID>date</ID><Prefix>d</Prefix><Expiration><Date>2000-01-01T00:00:00.000Z</Date></Expiration>",
		"<ID>long</ID><Prefix>l</Prefix><Expiration><Days>146097</Days></Expiration>",
	), "Enabled", "Disabled", 1)))
	if err != nil {
		t.Fatal(err)
	}
	created := time.Date(2014, 1, 15, 10, 30, 0, 0, time.UTC)
	const threeDays = `expiry-date="Sun, 19 Jan 2014 00:00:00 GMT", rule-id="three%20days"`
	for _, o := range []struct {
		key, tag string
		size     uint64
		want     string
	}{
		{"other", "v", 6, ""}, {"a", "w", 6, threeDays}, {"a", "v", 5, threeDays}, {"a", "v", 7, threeDays},
		{"a", "v", 6, `expiry-date="Fri, 17 Jan 2014 00:00:00 GMT", rule-id="and"`},
		{"d", "", 0, `expiry-date="Sat, 01 Jan 2000 00:00:00 GMT", rule-id="date"`},
		{"l", "", 0, `expiry-date="Thu, 16 Jan 2414 00:00:00 GMT", rule-id="long"`},
	} {
		info := wire.ObjectInfo{Tags: []wire.Pair{{Name: "k", Value: o.tag}}}
		if got := c.ExpirationHeader(&wire.BucketObject{Key: o.key, Size: o.size, Modified: created.UnixNano(), Info: info}); got != o.want {
			t.Errorf("%+v: %s", o, got)
		}
	}
	if got := c.ExpirationHeader(&wire.BucketObject{Key: "a", Modified: 1, Arrived: created.UnixNano()}); got != threeDays {
		t.Errorf("a file that was copied in with an old mtime: %s", got)
	}
	if date, id := c.AbortDate("a", created); id != "three days" || date.Format(time.DateTime) != "2014-01-17 00:00:00" {
		t.Errorf("the upload is aborted at %v by %q", date, id)
	}
}

func FuzzParse(f *testing.F) {
	for text := range documents {
		f.Add([]byte(text))
	}
	f.Fuzz(func(t *testing.T, text []byte) {
		if c, err := Parse(text); err == nil {
			if again, err := Parse(c.XML()); err != nil || !bytes.Equal(again.XML(), c.XML()) || len(again.rules) != len(c.rules) {
				t.Fatalf("%s does not parse to itself: %v", c.XML(), err)
			}
		}
	})
}
