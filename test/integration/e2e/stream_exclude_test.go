//go:build integration

package e2e

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/plumbing"
	"github.com/ashlarfs/ashlar/test/harness/randomtree"
)

func TestExclusionsFollowRenamesAndHardLinks(t *testing.T) {
	s, random := startStreams(t, "source"), rand.New(rand.NewPCG(*streamSeed, 0))
	files, err := plumbing.OpenFS(s.Ctx, s.client, "source", nil)
	s.Check(err)
	for round := range 4 * *streamRounds {
		s.Check(randomtree.Change(s.Ctx, files, random, 40, 8<<10))
		_, err := s.volume("source").CreateSnapshot(client.SnapshotOptions{Name: fmt.Sprint("s", round)})
		s.Check(err)
		for _, patterns := range randomtree.Exclusions {
			if round > 0 {
				s.Check(randomtree.CheckExclusions(s.Ctx, s.client, "source", fmt.Sprint("s", round-1), fmt.Sprint("s", round), patterns))
			}
		}
	}
	s.Check(files.Close(s.Ctx))
}
