package service

import (
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/state"
)

// fileCheckInterval is how often a gateway checks that the files of its LUNs still have their paths.
// Images need no check: a served image cannot be deleted, and its LUNs follow a rename.
const fileCheckInterval = 10 * time.Second

func isFile(source string) bool {
	src, err := admin.ParseSource(source)
	return err == nil && src.Path != ""
}

func isMissing(err error) bool {
	return errors.Is(err, ashlar.NotExist) || errors.Is(err, ashlar.NotDir)
}

// resolve describes the source of a LUN. A file that another file has replaced counts as missing.
func (s *serving) resolve(ctx context.Context, source string) (About, error) {
	about, err := s.conf.Cluster.Describe(ctx, source)
	if err == nil && isFile(source) {
		err = state.BindLUNFile(ctx, s.docs, source, about.UUID)
	}
	return about, err
}

// reportMissingSources publishes the sources that do not exist, after each change of the configuration and periodically.
func (s *serving) reportMissingSources(ctx context.Context) {
	reporter := state.UnresolvedReporter{Docs: s.docs, Gateway: s.conf.Name, Protocol: "iscsi"}
	for ctx.Err() == nil {
		s.mu.Lock()
		missing, served, applied := slices.Clone(s.unresolved), slices.Sorted(maps.Keys(s.images)), s.applied
		s.mu.Unlock()
		for _, source := range served {
			if !isFile(source) {
				continue
			}
			if _, err := s.resolve(ctx, source); isMissing(err) {
				missing = append(missing, source)
			}
		}
		if err := reporter.Report(ctx, missing); err != nil && ctx.Err() == nil {
			s.conf.Logger.Warn("cannot report which sources of LUNs are missing", "err", err)
		}
		select {
		case <-applied:
		case <-time.After(fileCheckInterval):
		case <-ctx.Done():
		}
	}
}
