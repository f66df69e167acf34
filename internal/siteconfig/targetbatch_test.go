package siteconfig

import (
	"context"
	"fmt"
	"testing"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/client/documenttest"
	"github.com/ashlarfs/ashlar/internal/state"
)

type countingStore struct {
	ashlar.DocumentStore
	commits int
}

func (s *countingStore) PutDocuments(ctx context.Context, docs ...ashlar.Document) error {
	s.commits++
	return s.DocumentStore.PutDocuments(ctx, docs...)
}

// planTargets plans the creation of targets. The target with the index invalid has an unknown account.
func planTargets(t *testing.T, count, invalid int) (*planner, *countingStore) {
	t.Helper()
	docs := &countingStore{DocumentStore: new(documenttest.Memory)}
	p := &planner{live: &cluster{docs: docs, secret: []byte("s"), sources: plannedSources{}}, created: map[[2]string]bool{}}
	p.rehearsal = &cluster{docs: state.NewOverlay(docs), secret: p.live.secret, sources: p.live.sources}
	items := make([]rawItem, count)
	for i := range items {
		if items[i] = (rawItem{"name": fmt.Sprint("iqn.2026-01.com.example:t", i)}); i == invalid {
			items[i]["accounts"] = []any{"nobody"}
		}
	}
	if err := targetKind.plan(t.Context(), p, items); err != nil || len(p.changes) != count {
		t.Fatalf("%d changes: %v", len(p.changes), err)
	}
	return p, docs
}

// applyAll returns the indexes of the changes that are invalid or fail.
func applyAll(t *testing.T, p *planner) (failed []int) {
	for i, c := range p.changes {
		if c.Applicable() == (c.Error != "") {
			t.Errorf("%s: applicable %v, error %q", c.Item(), c.Applicable(), c.Error)
		}
		if !c.Applicable() || c.apply(t.Context()) != nil {
			failed = append(failed, i)
		}
	}
	return failed
}

func TestManyTargetsNeedFewCommitsAndAnInvalidOneIsNamed(t *testing.T) {
	const count = 300
	p, docs := planTargets(t, count, 290)
	failed := applyAll(t, p)
	targets, _, err := docs.Documents(t.Context(), "target/")
	if fmt.Sprint(failed) != "[290]" || len(targets) != count-1 || docs.commits > 8 || err != nil {
		t.Errorf("failed %v, %d targets, %d commits, %v", failed, len(targets), docs.commits, err)
	}
}

func TestATargetThatAppearsAfterTheValidationFailsOnlyItsOwnChange(t *testing.T) {
	p, _ := planTargets(t, 3, -1)
	other := &Change{edit: func(_ context.Context, _ *cluster, all *admin.Targets) error {
		_, err := all.Add(admin.Target{Name: p.changes[1].Name})
		return err
	}}
	if err := p.live.changeTargets(t.Context(), other); err != nil {
		t.Fatal(err)
	}
	if failed := applyAll(t, p); fmt.Sprint(failed) != "[1]" {
		t.Errorf("failed %v", failed)
	}
}
