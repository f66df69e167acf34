package state

import (
	"context"
	"slices"

	"github.com/ashlarfs/ashlar"
)

// unresolvedDocuments starts the names of the documents unresolved/GATEWAY/PROTOCOL, which hold an Unresolved.
const unresolvedDocuments = "unresolved/"

// unresolvedMax limits Unresolved.Sources, so that the longest paths fit into a document.
const unresolvedMax = 8

// Unresolved is a gateway's report of the directories, files and images that it should serve, but that do not exist.
// The report of a gateway that has stopped is out of date.
type Unresolved struct {
	Gateway string   `json:"gateway,omitempty"`
	Sources []string `json:"sources,omitempty"` // VOLUME:/path or POOL/IMAGE
}

// UnresolvedReporter writes the report of one protocol on one gateway.
type UnresolvedReporter struct {
	Docs              ashlar.DocumentStore
	Gateway, Protocol string

	stored *Unresolved // nil if it is not known
}

// Report stores the report if it has changed. It creates no document for an empty report.
func (r *UnresolvedReporter) Report(ctx context.Context, sources []string) error {
	var report Unresolved
	if sources = slices.Compact(slices.Sorted(slices.Values(sources))); len(sources) > 0 {
		report = Unresolved{r.Gateway, sources[:min(len(sources), unresolvedMax)]}
	}
	if r.stored != nil && slices.Equal(r.stored.Sources, report.Sources) {
		return nil
	}
	r.stored = nil
	err := Change(ctx, r.Docs, unresolvedDocuments+r.Gateway+"/"+r.Protocol, func(d *Unresolved) { *d = report })
	if err == nil {
		r.stored = &report
	}
	return err
}

// ReadUnresolved returns the reports of all gateways.
func ReadUnresolved(ctx context.Context, docs ashlar.DocumentReader) ([]Unresolved, error) {
	return ReadAll[Unresolved](ctx, docs, unresolvedDocuments)
}
