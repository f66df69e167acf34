//go:build integration

package e2e

import (
	"context"
	"io"
	"net/http"
	"strings"
	"time"

	"github.com/ashlarfs/ashlar/internal/tools/devcluster"
)

// hasSeries tells whether the first node that answers has a series of the cluster that begins so.
func (c *cluster) hasSeries(prefix string) bool {
	s, err := devcluster.Load(c.Dir)
	if err != nil {
		c.T.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(c.Ctx, 15*time.Second)
	defer cancel()
	bodies := make(chan []byte, len(s.Nodes))
	for _, n := range s.Nodes {
		go func() {
			var b []byte
			q, _ := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+n.Console+"/metrics/cluster", nil)
			if r, err := http.DefaultClient.Do(q); err == nil {
				b, _ = io.ReadAll(r.Body)
				r.Body.Close()
			}
			bodies <- b
		}()
	}
	for range s.Nodes {
		if b := <-bodies; len(b) > 0 {
			return strings.Contains(string(b), "\n"+prefix)
		}
	}
	return false
}
