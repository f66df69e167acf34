package nbd

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// tool runs a real client, which scripts/deps.sh installs.
func tool(t testing.TB, name string, args ...string) string {
	t.Helper()
	if _, err := exec.LookPath(name); err != nil {
		t.Skip(name, "is not installed; see scripts/deps.sh")
	}
	var errs bytes.Buffer
	c := exec.CommandContext(t.Context(), name, args...)
	c.Stderr = &errs
	out, err := c.Output()
	if err != nil {
		t.Fatalf("%s %s: %v\n%s%s", name, strings.Join(args, " "), err, out, errs.Bytes())
	}
	return string(out)
}

// sparse makes a file of 64 MiB with some data here and there.
func sparse(t testing.TB) string {
	path := filepath.Join(t.TempDir(), "raw")
	f, err := os.Create(path)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	rnd := rand.NewChaCha8([32]byte{})
	b := make([]byte, 1<<20)
	for _, off := range []int64{0, 3<<20 + 4096, 30 << 20, 63 << 20} {
		rnd.Read(b)
		if _, err := f.WriteAt(b, off); err != nil {
			t.Fatal(err)
		}
	}
	return path
}

func sumFile(t testing.TB, path string) string {
	f, err := os.Open(path)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	h := sha256.New()
	if _, err := io.Copy(h, f); err != nil {
		t.Fatal(err)
	}
	return fmt.Sprintf("%x", h.Sum(nil))
}

func TestQemuImgConvertsAndCompares(t *testing.T) {
	d, path := serveFile(t, 64<<20)
	raw, uri := sparse(t), "nbd+unix:///disk?socket="+path
	dir := t.TempDir()
	tool(t, "qemu-img", "convert", "-n", "-f", "raw", "-O", "raw", raw, uri)
	if sumFile(t, d.path) != sumFile(t, raw) {
		t.Fatal("qemu-img wrote something else")
	}
	tool(t, "qemu-img", "compare", "-f", "raw", "-F", "raw", raw, uri)
	tool(t, "qemu-img", "convert", "-f", "raw", "-O", "qcow2", uri, filepath.Join(dir, "q"))
	tool(t, "qemu-img", "compare", "-f", "qcow2", "-F", "raw", filepath.Join(dir, "q"), uri)

	// It sees the holes.
	var m []struct {
		Start, Length int64
		Zero, Data    bool
	}
	if err := json.Unmarshal([]byte(tool(t, "qemu-img", "map", "--output=json", "-f", "raw", uri)), &m); err != nil {
		t.Fatal(err)
	}
	var data int64
	for _, e := range m {
		if e.Data {
			data += e.Length
		}
	}
	if data != 4<<20 {
		t.Errorf("%d bytes of data, want 4 MiB: %+v", data, m)
	}
}

func TestQemuIOChecksEveryCommand(t *testing.T) {
	_, path := serveFile(t, 64<<20)
	out := tool(t, "qemu-io", "-f", "raw", "--discard=unmap", "-t", "writeback", "nbd+unix:///disk?socket="+path,
		"-c", "write -P 0xa5 0 1M", "-c", "write -f -P 0x5a 1M 64k", "-c", "flush",
		"-c", "write -z 64k 64k", "-c", "write -z -u 128k 64k", "-c", "discard 256k 64k",
		"-c", "read -P 0xa5 0 64k", "-c", "read -P 0 64k 128k", "-c", "read -P 0xa5 192k 64k", "-c", "read -P 0x5a 1M 64k",
		"-c", "aio_write -P 1 2M 1M", "-c", "aio_write -P 2 3M 1M", "-c", "aio_flush", "-c", "read -P 1 2M 1M", "-c", "read -P 2 3M 1M")
	if strings.Contains(out, "failed") {
		t.Error(out)
	}
}

func TestNbdcopyOverSeveralConnections(t *testing.T) {
	d, path := serveFile(t, 64<<20)
	raw, uri := sparse(t), "nbd+unix:///disk?socket="+path
	tool(t, "nbdcopy", "--connections=4", "--requests=64", "--flush", raw, uri)
	if sumFile(t, d.path) != sumFile(t, raw) {
		t.Fatal("nbdcopy wrote something else")
	}
	back := filepath.Join(t.TempDir(), "back")
	tool(t, "nbdcopy", "--connections=4", uri, back)
	if sumFile(t, back) != sumFile(t, raw) {
		t.Error("nbdcopy read something else")
	}
}

func TestNbdinfoSeesWhatIsOffered(t *testing.T) {
	d := newFile(t, 64<<20)
	e := d.export("pool/disk", nil, nil)
	e.Description = "a disk"
	path, _ := start(t, Config{Exports: []Export{e, d.export("other", nil, nil)}})
	var info struct {
		Protocol string
		Exports  []map[string]any
	}
	if err := json.Unmarshal([]byte(tool(t, "nbdinfo", "--list", "--json", "nbd+unix:///?socket="+path)), &info); err != nil {
		t.Fatal(err)
	}
	if info.Protocol != "newstyle-fixed" || len(info.Exports) != 2 {
		t.Fatalf("%+v", info)
	}
	got := info.Exports[0]
	for k, v := range map[string]any{
		"export-name": "pool/disk", "description": "a disk", "is_read_only": false, "can_cache": true, "can_df": true, "can_fast_zero": true,
		"can_flush": true, "can_fua": true, "can_multi_conn": true, "can_trim": true, "can_zero": true, "export-size": float64(64 << 20),
		"block_size_minimum": float64(512), "block_size_preferred": float64(payloadBest), "block_size_maximum": float64(payloadMax),
	} {
		if got[k] != v {
			t.Errorf("%s is %v, want %v", k, got[k], v)
		}
	}
}

func TestRealClientsSpeakTLS(t *testing.T) {
	a := newAuthority(t)
	path := secured(t, a, true)
	a.issue("client")
	raw := sparse(t)
	if out := tool(t, "nbdinfo", "--size", "nbds+unix://localhost/disk?tls-certificates="+a.dir+"&socket="+path); strings.TrimSpace(out) != fmt.Sprint(8<<20) {
		t.Errorf("nbdinfo says %q", out)
	}
	if err := os.Truncate(raw, 8<<20); err != nil {
		t.Fatal(err)
	}
	tls := []string{"--object", "tls-creds-x509,id=t,endpoint=client,dir=" + a.dir, "--image-opts"}
	disk := "driver=nbd,path=" + path + ",export=disk,tls-creds=t,tls-hostname=localhost"
	tool(t, "qemu-img", append(append([]string{"convert"}, tls...), "-n", "--target-image-opts", "driver=raw,file.filename="+raw, disk)...)
	tool(t, "qemu-img", append(append([]string{"compare"}, tls...), "driver=raw,file.filename="+raw, disk)...)
}

// BenchmarkAgainstQemu has fio work on this server and on qemu-nbd, each on a
// local file, in turn, and reports how many times as fast this one is, and how
// many microseconds of processor time each takes for a request. ASHLAR_NBD is the
// address of an export of 256 MiB to measure in place of this server, such as an
// image's.
//
//	go test ./internal/gateway/nbd -run '^$' -bench Qemu -benchtime 3x
func BenchmarkAgainstQemu(b *testing.B) {
	const size = 256 << 20
	path, _ := start(b, Config{Exports: []Export{written(b, size).export("disk", nil, nil)}})
	ours := &measured{uri: cmp.Or(os.Getenv("ASHLAR_NBD"), "nbd+unix:///disk?socket="+path), pid: os.Getpid()}
	theirs := qemuNBD(b, size)
	for _, c := range []struct{ name, rw, bs, depth string }{
		{"read-4k-1", "randread", "4k", "1"}, {"read-4k-32", "randread", "4k", "32"},
		{"write-4k-1", "randwrite", "4k", "1"}, {"write-4k-32", "randwrite", "4k", "32"},
		{"read-1m-4", "read", "1m", "4"}, {"write-1m-4", "write", "1m", "4"},
	} {
		b.Run(c.name, func(b *testing.B) {
			ours.requests, ours.cpu, theirs.requests, theirs.cpu = 0, 0, 0, 0
			for b.Loop() {
				ours.run(b, c.rw, c.bs, c.depth)
				theirs.run(b, c.rw, c.bs, c.depth)
			}
			b.ReportMetric(ours.requests/theirs.requests, "ratio")
			b.ReportMetric(ours.requests/fioSeconds/float64(b.N), "io/s")
			b.ReportMetric(theirs.requests/fioSeconds/float64(b.N), "qemu-io/s")
			b.ReportMetric(ours.cpu/ours.requests*1e6, "cpu-µs/io")
			b.ReportMetric(theirs.cpu/theirs.requests*1e6, "qemu-cpu-µs/io")
			b.ReportMetric(0, "ns/op")
		})
	}
}

// written is a device without holes, which qemu-nbd answers without data.
func written(b *testing.B, size int64) *fileDevice {
	d, mib := newFile(b, size), filled(1<<20, 7)
	for off := int64(0); off < size; off += 1 << 20 {
		if err := d.File.WriteAt(b.Context(), mib, uint64(off), false); err != nil {
			b.Fatal(err)
		}
	}
	return d
}

// measured is a server that is compared.
type measured struct {
	uri           string
	pid           int
	requests, cpu float64 // so far; seconds of processor time
}

// fioSeconds is how long fio works each time.
const fioSeconds = 2

func (m *measured) run(b *testing.B, rw, bs, depth string) {
	before := cpuSeconds(b, m.pid)
	out := tool(b, "fio", "--name=x", "--ioengine=nbd", "--uri="+m.uri, "--rw="+rw, "--bs="+bs, "--iodepth="+depth,
		"--time_based", fmt.Sprint("--runtime=", fioSeconds), "--size=256m", "--output-format=json")
	m.cpu += cpuSeconds(b, m.pid) - before
	var r struct {
		Jobs []struct{ Read, Write struct{ IOPS float64 } }
	}
	if err := json.Unmarshal([]byte(out[strings.IndexByte(out, '{'):]), &r); err != nil || len(r.Jobs) != 1 {
		b.Fatalf("%v: %s", err, out)
	}
	m.requests += (r.Jobs[0].Read.IOPS + r.Jobs[0].Write.IOPS) * fioSeconds
}

// cpuSeconds is the processor time that a process has used (proc(5): utime and
// stime, in hundredths).
func cpuSeconds(b *testing.B, pid int) float64 {
	s, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	if err != nil {
		b.Fatal(err)
	}
	var user, system float64
	f := strings.Fields(string(s[bytes.LastIndexByte(s, ')')+1:]))
	if _, err := fmt.Sscan(f[11]+" "+f[12], &user, &system); err != nil {
		b.Fatal(err)
	}
	return (user + system) / 100
}

// qemuNBD serves a file of its own until the benchmark ends.
func qemuNBD(b *testing.B, size int64) *measured {
	bin, err := exec.LookPath("qemu-nbd")
	if err != nil {
		b.Skip("qemu-nbd is not installed; see scripts/deps.sh")
	}
	path := filepath.Join(b.TempDir(), "q")
	c := exec.Command(bin, "-f", "raw", "-t", "-e", "8", "--cache=writeback", "-k", path, written(b, size).path)
	if err := c.Start(); err != nil {
		b.Fatal(err)
	}
	b.Cleanup(func() { _ = c.Process.Kill(); _ = c.Wait() })
	for end := time.Now().Add(patience); !answers(path); <-time.After(time.Millisecond) {
		if time.Now().After(end) {
			b.Fatal("qemu-nbd does not answer")
		}
	}
	return &measured{uri: "nbd+unix:///?socket=" + path, pid: c.Process.Pid}
}

func answers(path string) bool {
	c, err := net.Dial("unix", path)
	if err == nil {
		c.Close()
	}
	return err == nil
}
