package records

import (
	"testing"

	"github.com/ashlarfs/ashlar/internal/wire"
)

func TestAnOlderProgramKeepsTheNewerSettingsOfABucket(t *testing.T) {
	const stored = `{"policy":"a","policy_by_owner":true,"public_access_block":{"block_public_acls":true},"public_read":true}`
	for written, want := range map[string]string{
		`{"cors":"<a>","policy":"a"}`: `{"cors":"<a>","policy":"a","policy_by_owner":true,"public_access_block":{"block_public_acls":true}}`,
		`{"policy":"b"}`:              `{"policy":"b","public_access_block":{"block_public_acls":true}}`,
		`null`:                        `null`,
		`damaged`:                     `damaged`,
	} {
		if got, err := keepNewerFields([]byte(stored), []byte(written)); err != nil || string(got) != want {
			t.Errorf("%s became %s: %v", written, got, err)
		}
	}
}

func TestSettingsThatOlderGatewaysWouldIgnoreNeedACapability(t *testing.T) {
	for _, c := range []struct {
		name, value string
		want        wire.Capability
	}{
		{"bucket/b", `{"public_read":true,"location":"eu"}`, 0},
		{"bucket/b", `{"acls":true}`, wire.CapabilityS3Access},
		{"bucket/b", `{"public_access_block":{"restrict_public_buckets":true}}`, wire.CapabilityS3Access},
		{wire.ProxiesDocument, `{}`, wire.CapabilityS3Access},
	} {
		if got := capabilityOf(&wire.PutDocuments{Documents: []wire.Document{{Name: c.name, Value: []byte(c.value)}}}); got != c.want {
			t.Errorf("%s %s needs capability %d, want %d", c.name, c.value, got, c.want)
		}
	}
}
