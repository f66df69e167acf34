package repository

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"filippo.io/age"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/backup/stream"
)

// idTime is the layout of the time with which the ID of a backup begins.
const idTime = "20060102T150405Z"

// WriteOptions holds the options of [Repository.Write].
type WriteOptions struct {
	Recipients []string         // age public keys
	Now        func() time.Time // nil for time.Now
	Progress   func(Progress)   // may be nil
	// Starting, unless nil, is called before the first write to a backup that has no manifest. An error ends the backup.
	Starting func(id string) error
	// SegmentData is the amount of data after which a segment is closed. 0 selects the maximum.
	SegmentData uint64
}

// receipt records that a segment is stored. With it, a writer can resume without the private key.
type receipt struct {
	Previous string          `json:"previous,omitempty"` // checksum of the preceding segment
	Segment  segment         `json:"segment"`
	Next     stream.Position `json:"next"` // position of the first record that is not stored
	Progress Progress        `json:"progress"`
}

// writer writes the segments of one backup.
type writer struct {
	repo     *Repository
	manifest *manifest
	opts     WriteOptions
	open     *segmentBuilder
}

// Write stores a stream as a backup. An incremental stream must start from the snapshot of a
// complete backup with the same recipients.
//
// A call with the same snapshots and recipients as an earlier call resumes it, or returns its
// result. Several processes may write the same backup at once.
func (r *Repository) Write(ctx context.Context, src stream.Source, o WriteOptions) (Backup, error) {
	recipients, err := age.ParseRecipients(strings.NewReader(strings.Join(o.Recipients, "\n")))
	if err != nil {
		return Backup{}, ashlar.E("write backup", ashlar.Invalid, r.job, fmt.Errorf("invalid public key: %w", err))
	}
	c, err := r.load(ctx)
	if err != nil {
		return Backup{}, err
	}
	m, err := c.newManifest(src.Header(), o.Recipients)
	if err != nil {
		return Backup{}, err
	}
	if done := c.manifests[m.Backup.ID]; done == nil {
		if err := notify(o.Starting, m.Backup.ID); err != nil {
			return Backup{}, err
		}
	} else if c.missing(done) == nil {
		return done.Backup, nil
	}
	o.SegmentData = min(cmp.Or(o.SegmentData, dataTarget), dataTarget)
	w := &writer{repo: r, manifest: m, opts: o, open: &segmentBuilder{recipients: recipients}}
	start, err := w.resume(ctx, c)
	if err != nil {
		return Backup{}, err
	}
	if err := src.Send(ctx, start, func(rec *stream.Record) error { return w.add(ctx, rec) }); err != nil {
		return Backup{}, err
	}
	if len(w.open.records) > 0 {
		if _, err := w.storeSegment(ctx); err != nil {
			return Backup{}, err
		}
	}
	return w.commit(ctx)
}

// newManifest describes the backup of a stream. Every writer of the backup derives the same ID.
func (c *catalog) newManifest(h stream.Header, recipients []string) (*manifest, error) {
	b := Backup{Image: h.Image, Source: h.Source, Name: h.Name, Snapshot: h.To, Recipients: slices.Sorted(slices.Values(recipients))}
	for _, m := range c.ordered {
		if !h.Full() && m.Backup.Source == h.Source && m.Backup.Snapshot.ID == h.From.ID {
			if _, ok := c.extensible(m, recipients); ok {
				b.Parent, b.Chain = m.Backup.ID, m.Backup.Chain
			}
		}
	}
	if !h.Full() && b.Parent == "" {
		return nil, ashlar.E("write backup", ashlar.NotExist, c.repo.job, fmt.Errorf("the store has no intact backup of snapshot %s with the same keys; make a full backup", h.From.Name))
	}
	b.ID = h.To.Created.UTC().Format(idTime) + "-" + sumOf(fmt.Appendf(nil, "%q %q %q %q", h.Source, h.To.ID, b.Parent, b.Recipients))[:12]
	b.Chain = cmp.Or(b.Chain, b.ID)
	return &manifest{Version: formatVersion, Backup: b, Header: h, Sequence: c.sequence + 1, Follows: c.predecessors(b.ID)}, nil
}

// resume adopts the stored sequence of segments that reaches furthest, and returns where it ends.
func (w *writer) resume(ctx context.Context, c *catalog) (stream.Position, error) {
	id := w.manifest.Backup.ID
	var receipts []*receipt
	for _, name := range c.objects[id] {
		if !strings.HasSuffix(name, receiptSuffix) {
			continue
		}
		r := new(receipt)
		if err := w.repo.readJSON(ctx, name, r); errors.Is(err, ashlar.Corrupt) {
			continue // its segment is written again
		} else if err != nil {
			return stream.Position{}, err
		}
		if !r.Segment.invalid() && c.sizes[w.repo.name(id, r.Segment.Sum, segmentSuffix)] == r.Segment.Size {
			receipts = append(receipts, r)
		}
	}
	slices.SortFunc(receipts, func(a, b *receipt) int {
		return cmp.Or(cmp.Compare(a.Next.Item, b.Next.Item), cmp.Compare(a.Next.Offset, b.Next.Offset))
	})
	last := &receipt{}
	reachable := map[string]*receipt{"": last}
	for _, r := range receipts {
		if reachable[r.Previous] != nil && reachable[r.Segment.Sum] == nil {
			reachable[r.Segment.Sum], last = r, r
		}
	}
	for r := last; r.Segment.Sum != ""; r = reachable[r.Previous] {
		w.manifest.Segments = append(w.manifest.Segments, r.Segment)
		w.manifest.Backup.add(r.Progress)
	}
	slices.Reverse(w.manifest.Segments)
	return last.Next, nil
}

func (w *writer) add(ctx context.Context, rec *stream.Record) error {
	if w.open.full(w.opts.SegmentData) {
		r, err := w.storeSegment(ctx)
		if err != nil {
			return err
		}
		r.Next = rec.At
		if _, err := w.repo.writeJSON(ctx, w.manifest.Backup.ID, receiptSuffix, r); err != nil {
			return err
		}
	}
	err := w.open.add(rec)
	if w.opts.Progress != nil {
		p := w.manifest.Backup.Progress
		p.add(w.open.progress)
		w.opts.Progress(p)
	}
	return err
}

func (w *writer) storeSegment(ctx context.Context) (receipt, error) {
	m := w.manifest
	s, data, err := w.open.finish()
	if err == nil {
		err = w.repo.store.Create(ctx, w.repo.name(m.Backup.ID, s.Sum, segmentSuffix), data)
	}
	if err != nil {
		return receipt{}, err
	}
	r := receipt{Segment: s, Progress: w.open.progress}
	if n := len(m.Segments); n > 0 {
		r.Previous = m.Segments[n-1].Sum
	}
	m.Segments = append(m.Segments, s)
	m.Backup.add(r.Progress)
	w.open = &segmentBuilder{recipients: w.open.recipients}
	return r, nil
}

// commit writes the manifest. It then checks that no concurrent Prune has deleted what the backup needs.
func (w *writer) commit(ctx context.Context) (Backup, error) {
	m, now := w.manifest, w.opts.Now
	if now == nil {
		now = time.Now
	}
	m.Backup.Finished = now().UTC()
	name, err := w.repo.writeJSON(ctx, m.Backup.ID, manifestSuffix, m)
	if err != nil {
		return Backup{}, err
	}
	c, err := w.repo.load(ctx)
	if err != nil {
		return Backup{}, err
	}
	if _, ok := c.extensible(m, m.Backup.Recipients); !ok || c.missing(m) != nil {
		lost := ashlar.E("write backup", ashlar.Conflict, m.Backup.ID, errors.New("objects that the backup needs were deleted while it ran; run it again"))
		return Backup{}, errors.Join(lost, w.repo.store.Delete(ctx, name))
	}
	return m.Backup, nil
}
