package buckets

import (
	"strings"
	"testing"

	"github.com/ashlarfs/ashlar/admin"
)

func TestARollbackNamesTheSettingsThatOpenABucketOrExpireObjects(t *testing.T) {
	all := admin.Bucket{PublicRead: true, Policy: "a", Lifecycle: "a"}
	for _, c := range []struct {
		now, past admin.Bucket
		want      string
	}{
		{all, all, ""},
		{admin.Bucket{ACLs: true}, admin.Bucket{ACLs: true}, "earlier ACLs return"},
		{admin.Bucket{PublicAccessBlock: &admin.PublicAccessBlock{IgnorePublicACLs: true}}, admin.Bucket{}, "the public access block is weakened"},
		{admin.Bucket{}, admin.Bucket{ACLs: true, PublicAccessBlock: &admin.PublicAccessBlock{IgnorePublicACLs: true}}, ""},
		{all, admin.Bucket{}, "the policy is removed"},
		{admin.Bucket{}, all, "public read is turned on, an earlier policy returns, earlier lifecycle rules return"},
		{admin.Bucket{Lifecycle: "b"}, admin.Bucket{Lifecycle: "a"}, "earlier lifecycle rules return"},
	} {
		if got := strings.Join(riskyChanges(c.now, c.past), ", "); got != c.want {
			t.Errorf("from %+v to %+v: got %q, want %q", c.now, c.past, got, c.want)
		}
	}
}
