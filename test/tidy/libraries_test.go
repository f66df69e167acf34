package tidy

import (
	"strings"
	"testing"
)

// libraries lists the directories that may import each library, so that it can be replaced there.
var libraries = map[string][]string{
	"go.etcd.io/raft":                    {"internal/master/consensus"},
	"github.com/cockroachdb/pebble":      {"internal/master/kv", "internal/master/consensus", "internal/sys/pebbleenv"},
	"github.com/hanwen/go-fuse":          {"internal/volume/fusefs", "test/bench", "test/harness/device"},
	"github.com/spf13/cobra":             {"internal/cli"},
	"github.com/jedib0t/go-pretty":       {"internal/cli"},
	"github.com/prometheus":              {"internal/monitor/metrics"},
	"github.com/pelletier/go-toml":       {"internal/config"},
	"github.com/anishathalye/porcupine":  {"test"},
	"golang.org/x/crypto":                {"admin"},
	"golang.org/x/text/encoding/unicode": {"internal/sys/textenc"},
	"github.com/chromedp":                {"test/harness/browser"},
	"github.com/minio/crc64nvme":         {"internal/gateway/s3/checksum"},
	"github.com/zeebo/xxh3":              {"internal/gateway/s3/checksum", "internal/chunkserver/store"},
	"filippo.io/age":                     {"internal/backup", "internal/wire/backupfile/agefile"},
	"github.com/klauspost/reedsolomon":   {"internal/chunkserver/stripe"},
	"github.com/miekg/dns":               {"internal/gateway/dns"},
	"google.golang.org/grpc":             {"internal/tools/csi"},
	"github.com/vishvananda/netlink":     {"internal/gateway/address", "internal/sys/socket/diag"},
}

func TestLibrariesAreImportedInOnePlace(t *testing.T) {
	for _, f := range files(t) {
		if f.test() {
			continue
		}
		for _, imp := range f.imports(t) {
			for library, allowed := range libraries {
				if within(imp, library) && !within(f.pkg(), allowed...) {
					t.Errorf("%s imports %s: only %s may, so that it can be replaced there", f.path, imp, strings.Join(allowed, " and "))
				}
			}
		}
	}
}

func TestTheRootPackageNeedsOnlyTheStandardLibrary(t *testing.T) {
	for _, f := range files(t) {
		if f.pkg() != "." || f.test() {
			continue
		}
		for _, imp := range f.imports(t) {
			if strings.Contains(imp, ".") {
				t.Errorf("%s imports %s", f.path, imp)
			}
		}
	}
}
