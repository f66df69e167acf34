//go:build integration

package s3

import (
	"crypto/rand"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/ashlarfs/ashlar/test/harness"
	"github.com/ashlarfs/ashlar/test/integration/address"
)

// clients are the names of the scripts in testdata, with their programs.
var clients = []struct{ name, program string }{
	{"aws", "aws"}, {"boto3", "python3"}, {"rclone", "rclone"}, {"s3cmd", "s3cmd"}, {"restic", "restic"}, {"tofu", "tofu"}, {"duckdb", "duckdb"},
}

// killAfter is the number of bytes that a client has transferred when its gateway is killed.
const killAfter = 1 << 20

// The gateway is killed once while each client uploads, and once while it downloads.
func TestClientsSurviveTheLossOfTheirGateway(t *testing.T) {
	base := startSite(t, nil)
	data := writeData(base)
	scripts, err := filepath.Abs("testdata")
	base.check(err)
	for _, client := range clients {
		for scheme, port := range map[string]int{"http": 9000, "https": 9443} {
			t.Run(client.name+"/"+scheme, func(t *testing.T) {
				bucket, host := client.name+"-"+scheme, fmt.Sprint(base.addr, ":", port)
				s := base.with(t)
				s = s.with(t, "CLIENT="+s.tool(client.program), "DATA="+data, "BUCKET="+bucket, "HOME="+t.TempDir(),
					"ENDPOINT="+scheme+"://"+host, "HOST="+host, fmt.Sprint("TLS=", scheme == "https"))
				s.sh("ashlar bucket create $BUCKET main:/$BUCKET")
				for _, step := range []string{"store", "verify"} {
					s.runWithKill(fmt.Sprintf(". %[1]q/prelude.sh; . %[1]q/%s.sh; configure; %s", scripts, client.name, step))
				}
			})
		}
	}
}

// writeData creates the files that the clients store, and returns their directory. The large file
// exceeds the multipart thresholds of the AWS CLI, boto3 and s3cmd.
func writeData(s *site) string {
	dir := s.TempDir()
	sizes := map[string]int{"large": 40<<20 + 1, "medium": 3 << 20, "empty": 0, "odd names/a+b &c=d%20é?#.txt": 10}
	for i := range 20 {
		sizes[fmt.Sprint("small/", i)] = 1 + i*3000
	}
	for name, size := range sizes {
		path, content := filepath.Join(dir, name), make([]byte, size)
		_, _ = rand.Read(content) // It never fails.
		s.check(os.MkdirAll(filepath.Dir(path), 0o755))
		s.check(os.WriteFile(path, content, 0o644))
	}
	return dir
}

// runWithKill runs a script that must succeed, and kills the gateway with the floating address in
// the middle of a transfer. It then restarts the gateway.
func (s *site) runWithKill(script string) {
	s.Helper()
	gateway := s.holder()
	pids, err := gateway.Processes("ashlar serve")
	if err != nil || len(pids) != 1 {
		s.Fatalf("the node %s has the processes %v: %v", gateway.Name, pids, err)
	}
	var counters *os.File
	s.check(s.Client.Inside(func() (err error) {
		counters, err = os.Open("/proc/thread-self/net/dev")
		return err
	}))
	defer counters.Close()

	before, began, done := s.traffic(counters), time.Now(), make(chan error, 1)
	go func() {
		_, err := s.run(script)
		done <- err
	}()
	tick := time.NewTicker(time.Millisecond)
	defer tick.Stop()
	for s.traffic(counters) < before+killAfter {
		if <-tick.C; len(done) > 0 {
			s.check(<-done)
			s.Fatalf("%s: the script ended before it had transferred %d bytes", script, killAfter)
		}
	}
	s.check(syscall.Kill(pids[0], syscall.SIGKILL))
	killed := time.Since(began)
	err = <-done
	s.Logf("%s was killed after %v, and the client ended after %v", gateway.Name, killed.Round(time.Millisecond), time.Since(began).Round(time.Millisecond))
	harness.WarnIfSlow(s, "the rest of the script", time.Since(began)-killed, 30*time.Second)
	s.check(gateway.Start())
	s.awaitRecovery()
	s.check(err)
}

// holder returns the gateway that holds the floating address.
func (s *site) holder() address.Machine {
	s.Helper()
	var i int
	harness.Eventually(s, "a gateway holds the address", func() bool {
		var list []struct{ Gateway string }
		s.check(json.Unmarshal([]byte(s.sh("ashlar address list -json")), &list))
		i = slices.IndexFunc(s.Nodes, func(m address.Machine) bool { return m.Name == list[0].Gateway })
		return i >= 0
	})
	return s.Nodes[i]
}

// traffic returns the bytes that the client has sent to and received from the gateways.
// See /proc/net/dev in proc(5).
func (s *site) traffic(counters *os.File) (total int) {
	s.Helper()
	buf := make([]byte, 8<<10)
	n, _ := counters.ReadAt(buf, 0) // The file is shorter than the buffer.
	_, line, ok := strings.Cut(string(buf[:n]), "eth0:")
	if !ok {
		s.Fatalf("the client has no interface eth0:\n%s", buf[:n])
	}
	for _, column := range []int{0, 8} {
		bytes, err := strconv.Atoi(strings.Fields(line)[column])
		s.check(err)
		total += bytes
	}
	return total
}
