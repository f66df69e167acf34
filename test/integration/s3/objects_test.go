//go:build integration

package s3

import (
	"bytes"
	"crypto/sha256"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"os"
	"slices"
	"sync"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/ashlarfs/ashlar/internal/gateway/s3/s3test"
	"github.com/ashlarfs/ashlar/test/harness"
)

const mib = 1 << 20

func TestExactlyOneOfRacingConditionalPutsWins(t *testing.T) {
	const racers, rounds = 32, 20
	c := startCluster(t)
	condition := []string{"If-None-Match", "*"}
	for round := range rounds {
		key := fmt.Sprint("lock", round/2) // Each key is created and then replaced.
		body := func(i int) []byte { return fmt.Appendf(nil, "round %d, racer %d", round, i) }
		codes, start := make([]string, racers), make(chan struct{})
		var wg sync.WaitGroup
		for i := range racers {
			wg.Go(func() {
				<-start
				codes[i] = code(c.gateways[i%len(c.gateways)].Bucket(c.demo.Name).Put(c.Ctx, key, body(i), condition...))
			})
		}
		close(start)
		wg.Wait()
		winner := slices.Index(codes, "")
		if others := slices.DeleteFunc(slices.Clone(codes), func(s string) bool { return s == "PreconditionFailed" }); winner < 0 || len(others) != 1 {
			t.Fatalf("PUTs with %q: want one success and otherwise PreconditionFailed, got %q", condition, codes)
		}
		for _, g := range c.gateways {
			got := c.must(g.Bucket(c.demo.Name).Get(c.Ctx, key))
			if !bytes.Equal(got.Body, body(winner)) {
				t.Fatalf("%s has %q, but racer %d won round %d", g.Endpoint, got.Body, winner, round)
			}
			if condition = []string{"If-None-Match", "*"}; round%2 == 0 {
				condition = []string{"If-Match", got.Header.Get("ETag")}
			}
		}
	}
}

// content returns reproducible random data.
func content(size int64) io.Reader { return io.LimitReader(rand.NewChaCha8([32]byte{}), size) }

// checkContent checks that an object has the data of content.
func (c *cluster) checkContent(key string, size int64) {
	c.T.Helper()
	resp, err := c.demo.Client.Send(c.Ctx, s3test.Request{Method: http.MethodGet, Bucket: c.demo.Name, Key: key})
	c.Check(err)
	defer resp.Body.Close()
	got, want := sha256.New(), sha256.New()
	n, err := io.Copy(got, resp.Body)
	c.Check(err)
	_, err = io.Copy(want, content(size))
	c.Check(err)
	if !bytes.Equal(got.Sum(nil), want.Sum(nil)) {
		c.T.Fatalf("GET %s returned %s and %d bytes that differ from the %d uploaded bytes", key, resp.Status, n, size)
	}
}

// bytesWritten returns how much all nodes have written to files and sockets. See proc(5).
func (c *cluster) bytesWritten() (total int64) {
	c.T.Helper()
	for _, n := range c.DevStatus().Nodes {
		text, err := os.ReadFile(fmt.Sprintf("/proc/%d/io", n.PID))
		c.Check(err)
		var read, written int64
		_, err = fmt.Sscanf(string(text), "rchar: %d\nwchar: %d", &read, &written)
		c.Check(err)
		total += written
	}
	return total
}

// The parts arrive at all gateways, and the short last part is sent first.
func TestCompletingAnUploadCopiesNoData(t *testing.T) {
	const size, partSize = 200*mib + 12345, 8 * mib
	c := startCluster(t)
	data, err := io.ReadAll(content(size))
	c.Check(err)
	id, err := c.demo.BeginUpload(c.Ctx, "large")
	c.Check(err)
	pieces := slices.Collect(slices.Chunk(data, partSize))
	parts := make([]s3test.Part, len(pieces))
	atStart := c.bytesWritten()
	var group errgroup.Group
	group.SetLimit(4)
	for i, piece := range slices.Backward(pieces) {
		group.Go(func() (err error) {
			parts[i], err = c.gateways[i%len(c.gateways)].Bucket(c.demo.Name).PutPart(c.Ctx, "large", id, i+1, piece)
			return err
		})
	}
	c.Check(group.Wait())
	uploaded := c.bytesWritten()
	if uploaded-atStart < 2*size {
		t.Fatalf("the nodes report only %d written bytes for two replicas of %d bytes", uploaded-atStart, size)
	}

	began := time.Now()
	c.must(c.demo.CompleteUpload(c.Ctx, "large", id, parts))
	harness.WarnIfSlow(t, "CompleteMultipartUpload", time.Since(began), 500*time.Millisecond)
	if n := c.bytesWritten() - uploaded; n >= partSize {
		t.Errorf("the nodes wrote %d bytes to complete an upload with parts of %d bytes", n, partSize)
	}
	c.checkContent("large", size)
}

func TestMemoryDoesNotGrowWithObjectSize(t *testing.T) {
	const small, large, growthMax = 96, 768, 128 // MiB
	c := startCluster(t)
	peak := func(sizeMiB int64) float64 {
		c.must(c.demo.Client.Do(c.Ctx, s3test.Request{
			Method: http.MethodPut, Bucket: c.demo.Name, Key: "object", Stream: content(sizeMiB * mib), Size: sizeMiB * mib,
		}))
		c.checkContent("object", sizeMiB*mib)
		return harness.Memory(c.Node("n1").PID)
	}
	before, after := peak(small), peak(large)
	t.Logf("the gateway's peak memory is %.0f MiB after an object of %d MiB, and %.0f MiB after one of %d MiB", before, small, after, large)
	if before == 0 || after > before+growthMax {
		t.Errorf("want a growth of at most %d MiB", growthMax)
	}
}
