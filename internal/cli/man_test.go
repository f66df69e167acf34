package cli

import (
	"context"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/ashlarfs/ashlar/internal/cli/command"
)

func TestManPagesKeepListsAndSpecialCharacters(t *testing.T) {
	t.Setenv("SOURCE_DATE_EPOCH", "1766563200")
	dir := t.TempDir()
	if code := Main(context.Background(), []string{"ashlar", "man", dir}, command.Stdio{In: os.Stdin, Out: io.Discard, Err: io.Discard}); code != 0 {
		t.Fatalf("ashlar man ends with %d", code)
	}
	for page, want := range map[string]string{
		"ashlar-mount.1":  ".EX\nro, rw\n    Mount the volume read-only, or read-write (default).\nhard, soft\n",
		"ashlar-tgtadm.1": "\n--lld iscsi --mode target --op delete [--force] --tid ID\n    delete ",
		"ashlar.1":        `"Dec 2025"`,

		"ashlar-address-import.1":  "notify_*",
		"ashlar-completion-bash.1": "/etc/bash_completion.d",
	} {
		b, err := os.ReadFile(filepath.Join(dir, page))
		if err != nil {
			t.Fatal(err)
		}
		if !strings.Contains(string(b), want) {
			t.Errorf("%s lacks %q:\n%.3000s", page, want, b)
		}
	}
}
