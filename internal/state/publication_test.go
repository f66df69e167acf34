package state

import (
	"regexp"
	"strings"
	"testing"

	"github.com/ashlarfs/ashlar"
)

func FuzzPublishedTarget(f *testing.F) {
	long := strings.Repeat("Z", 63)
	for _, s := range []string{"default/a", "Fast/vm_1.A", long + "/" + long, "a:b:-1", "a/b:c", "a"} {
		f.Add(s)
	}
	valid := regexp.MustCompile(`^[\w.-]{1,63}/[\w.-]{1,63}$`)
	f.Fuzz(func(t *testing.T, s string) {
		if image, ok := PublishedImage(strings.ToLower(PublishedTarget(s))); valid.MatchString(s) && (!ok || image != s) {
			t.Errorf("the target of %q leads to %q, %v", s, image, ok)
		}
		if image, ok := PublishedImage(publishedTargets + s); ok && strings.Count(image, "/") != 1 {
			t.Errorf("the target %q leads to %q", s, image)
		}
	})
}

func FuzzDecodePublication(f *testing.F) {
	for _, s := range []string{`{"uuid":"u","Image":"other/b","-":"other/b"}`, `null`, `{`} {
		f.Add([]byte(s))
	}
	f.Fuzz(func(t *testing.T, value []byte) {
		p := DecodePublication(ashlar.Document{Name: PublicationDocument("pool/a"), Version: 1, Value: value})
		if p.Image != "pool/a" || p.UUID == "" && !p.Revoked {
			t.Errorf("got %+v", p)
		}
	})
}
