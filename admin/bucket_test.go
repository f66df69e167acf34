package admin

import (
	"encoding/json"
	"errors"
	"net/netip"
	"slices"
	"strings"
	"testing"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/client/documenttest"
)

func TestBucketNamesFollowTheRulesOfS3(t *testing.T) {
	for _, name := range []string{"abc", "my-bucket.2026", "1.2.3", strings.Repeat("a", 63)} {
		if err := CheckBucketName(name); err != nil {
			t.Error(err)
		}
	}
	for _, name := range []string{"", "ab", strings.Repeat("a", 64), "Abc", "a_b", "-ab", "ab.", "a..b", "a.-b", "a-.b", "a/b", "abc\n", "10.0.0.1", "xn--abc", "a-s3alias"} {
		if err := CheckBucketName(name); !errors.Is(err, ashlar.Invalid) {
			t.Errorf("%q: got %v, want Invalid", name, err)
		}
	}
}

func TestKeyRightsDependOnTheIdentityOfTheBucket(t *testing.T) {
	named := S3Key{Name: "k", Buckets: []string{"logs/a/", "logs/b", "data"}, BucketIDs: map[string]uint64{"logs": 1, "data": 2}}
	creator := S3Key{Name: "k", CreateIn: "main:/"}
	for name, c := range map[string]struct {
		key    S3Key
		bucket Bucket
		want   []string
	}{
		"prefixes":               {named, Bucket{Name: "logs", ID: 1}, []string{"a/", "b"}},
		"whole bucket":           {named, Bucket{Name: "data", ID: 2}, []string{""}},
		"reused name":            {named, Bucket{Name: "data", ID: 3}, nil},
		"all buckets":            {S3Key{Buckets: []string{AllBuckets}}, Bucket{Name: "new", ID: 4}, []string{""}},
		"owner":                  {creator, Bucket{Name: "own", ID: 5, Owner: "k", Volume: "main", Path: "/own"}, []string{""}},
		"reused key name":        {creator, Bucket{Name: "own", ID: 5, Owner: "k", Volume: "main", Path: "/team/own"}, nil},
		"other owner":            {creator, Bucket{Name: "own", ID: 5, Owner: "j"}, nil},
		"owner without CreateIn": {named, Bucket{Name: "own", ID: 5, Owner: "k"}, nil},
	} {
		if got := c.key.Prefixes(&c.bucket); !slices.Equal(got, c.want) {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}

func TestKeyAdmitsOnlyItsNetworks(t *testing.T) {
	k := S3Key{From: []netip.Prefix{netip.MustParsePrefix("192.0.2.0/24")}}
	if !k.Admits(netip.MustParseAddr("::ffff:192.0.2.7")) || k.Admits(netip.MustParseAddr("198.51.100.1")) || k.Admits(netip.Addr{}) {
		t.Error("the key must admit exactly the addresses in 192.0.2.0/24")
	}
}

func TestChangeBucketKeepsConcurrentChanges(t *testing.T) {
	ctx, docs, b := t.Context(), new(documenttest.Memory), &Bucket{Name: "abc", ID: 1}
	value, _ := json.Marshal(b)
	if err := docs.PutDocuments(ctx, ashlar.Document{Name: BucketDocuments + b.Name, Value: value}); err != nil {
		t.Fatal(err)
	}
	got, err := ChangeBucket(ctx, docs, b, func(mine *Bucket) {
		if _, err := ChangeBucket(ctx, docs, b, func(theirs *Bucket) { theirs.PublicRead = true }); err != nil {
			t.Fatal(err)
		}
		mine.CORS = "<rules/>"
	})
	if err != nil || !got.PublicRead || got.CORS != "<rules/>" {
		t.Errorf("got %+v, %v; want both changes", got, err)
	}
	if _, err := ChangeBucket(ctx, docs, &Bucket{Name: "abc", ID: 2}, func(*Bucket) {}); !errors.Is(err, ashlar.NotExist) {
		t.Errorf("another bucket with the same name: got %v, want NotExist", err)
	}
	if _, err := ChangeBucket(ctx, docs, b, func(b *Bucket) { b.Policy = strings.Repeat("x", BucketRecordMax) }); !errors.Is(err, ashlar.TooBig) {
		t.Errorf("oversized policy: got %v, want TooBig", err)
	}
}
