package iscsi_test

import (
	"bytes"
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/ashlarfs/ashlar/internal/gateway/iscsi"
)

// tool runs a program of another project against the target.
func tool(t *testing.T, name string, args ...string) string {
	t.Helper()
	if _, err := exec.LookPath(name); err != nil {
		t.Skipf("%s is not installed: scripts/deps.sh", name)
	}
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	out, err := exec.CommandContext(ctx, name, args...).CombinedOutput()
	if err != nil {
		t.Fatalf("%s %v: %v\n%s", name, args, err, out)
	}
	return string(out)
}

func TestLibiscsiDiscoversTargets(t *testing.T) {
	_, addr := serve(t, newDirectory(t), iscsi.Options{})
	if out := tool(t, "iscsi-ls", "iscsi://"+addr); !strings.Contains(out, "Target:"+target+" Portal:127.0.0.1:3260,1") {
		t.Fatalf("iscsi-ls says %q", out)
	}
}

// conformance are the tests of libiscsi's suite that are about iSCSI itself. Of
// task management, LUNResetSimpleAsync is left out: as of 1.19 it asserts a variable
// that nothing has set yet, and fails on every target.
var conformance = []string{"iSCSIcmdsn", "iSCSIdatasn", "iSCSIResiduals", "iSCSITMF.AbortTaskSimpleAsync"}

// nothingFailed matches the summary: total, ran, passed, failed.
var nothingFailed = regexp.MustCompile(`asserts +[1-9]\d* +[1-9]\d* +[1-9]\d* +0 `)

func TestLibiscsiFindsNothingWrong(t *testing.T) {
	for _, family := range conformance {
		t.Run(family, func(t *testing.T) {
			t.Parallel()
			// The families write to the same blocks, so each needs its own disk.
			_, addr := serve(t, newDirectory(t), iscsi.Options{})
			url := "iscsi://" + addr + "/" + target + "/1"
			// It exits with 0 whatever it finds.
			out := tool(t, "iscsi-test-cu", "-d", "-n", "-t", "ALL."+family, url)
			if !nothingFailed.MatchString(out) || strings.Contains(out, "SKIPPED") {
				t.Fatal(out)
			}
		})
	}
}

// Whatever a target offers, and from wherever it sends the initiator.
func TestQEMUReadsWhatItWrote(t *testing.T) {
	file := filepath.Join(t.TempDir(), "disk")
	if err := os.WriteFile(file, pattern(memorySize, 1), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, offers := range []map[string]string{nil, {
		"HeaderDigest": "CRC32C", "ImmediateData": "No", "InitialR2T": "Yes", "MaxRecvDataSegmentLength": "4096",
		"MaxXmitDataSegmentLength": "8192", "MaxBurstLength": "65536", "FirstBurstLength": "4096", "MaxQueueCmd": "4",
	}} {
		d := newDirectory(t)
		d.access.In = []iscsi.Account{{Name: "qemu", Secret: []byte("secret4qemu1")}}
		d.access.Offers = offers
		_, addr := serve(t, d, iscsi.Options{})
		first := newDirectory(t)
		first.access.Redirect = &iscsi.Redirect{Addr: addr}
		_, addr = serve(t, first, iscsi.Options{})
		url := "iscsi://qemu%secret4qemu1@" + addr + "/" + target + "/1"
		tool(t, "qemu-img", "convert", "-n", "-f", "raw", "-O", "raw", file, url)
		tool(t, "qemu-img", "compare", "-f", "raw", "-F", "raw", file, url)
		var b [512]byte
		if err := d.memory.ReadAt(t.Context(), b[:], 0); err != nil || !bytes.Equal(b[:], pattern(512, 1)) {
			t.Fatalf("with %v: not what was written", offers)
		}
	}
}
