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
	"golang.org/x/sync/errgroup"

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
	// LimitDownload ends an increment with [ErrFragmented] once its restore could download too much.
	LimitDownload bool
	// Site and Members are as in [Backup].
	Site    bool
	Members []Member
	// SegmentData is the amount of data after which a segment is closed. 0 selects the maximum.
	SegmentData uint64
}

// receipt records that a segment is stored. With it, a writer can resume without the private key.
type receipt struct {
	Previous string          `json:"previous,omitempty"` // checksum of the preceding segment
	Segment  segment         `json:"segment"`
	Next     stream.Position `json:"next"` // position of the first record that is not stored
	Progress Progress        `json:"progress"`
	// Unreadable has the segment's part of [Backup.Unreadable].
	Unreadable []stream.Range `json:"unreadable,omitempty"`
}

// writer writes the segments of one backup.
type writer struct {
	repo      *Repository
	manifest  *manifest
	opts      WriteOptions
	open      *segmentBuilder
	uploader  *uploader
	inherited []stream.Range    // the unreadable ranges of the parent
	download  *downloadEstimate // nil unless an increment has LimitDownload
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
	if o.Site {
		m.Backup.Site, m.Backup.Members = true, o.Members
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
	if parent := c.manifests[m.Backup.Parent]; parent != nil {
		if w.inherited = parent.Backup.Unreadable; o.LimitDownload {
			chain, _ := c.chain(parent.Backup.ID) // newManifest has checked it
			w.download = estimateDownload(chain)
		}
	}
	if err := w.storeSegments(ctx, c, src); err != nil {
		return Backup{}, err
	}
	return w.commit(ctx)
}

// storeSegments stores the records that no earlier run has stored, and adds all segments to the manifest.
func (w *writer) storeSegments(ctx context.Context, c *catalog, src stream.Source) error {
	m := w.manifest
	group, ctx := errgroup.WithContext(ctx)
	w.uploader = &uploader{repo: w.repo, id: m.Backup.ID, group: group, slots: make(chan struct{}, uploadsAtOnce)}
	start, err := w.resume(ctx, c)
	if err == nil {
		err = src.Send(ctx, start, func(rec *stream.Record) error { return w.add(ctx, rec) })
	}
	if err == nil && len(w.open.records) > 0 {
		w.closeSegment(ctx, nil)
	}
	w.open.wait()
	// The uploads continue after a failure of the source, so that the next run resumes after them.
	if err := cmp.Or(group.Wait(), err); err != nil {
		return err
	}
	for _, u := range w.uploader.uploads {
		m.Segments = append(m.Segments, u.receipt.Segment)
	}
	m.Backup.Stored, m.Backup.Unreadable = w.uploader.stored.Load(), sortRanges(m.Backup.Unreadable)
	return nil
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
		if err := w.repo.readJSON(ctx, name, r); errors.Is(err, ashlar.Corrupt) || c.refusal(name, err) != nil {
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
	var adopted []*receipt
	for r := last; r.Segment.Sum != ""; r = reachable[r.Previous] {
		adopted = append(adopted, r)
	}
	for _, r := range slices.Backward(adopted) {
		w.uploader.adopt(*r)
		if w.manifest.Backup.add(r.Progress); w.download != nil {
			w.download.stored += r.Progress.Bytes
			w.download.addSegment(r.Segment)
		}
		for _, lost := range r.Unreadable {
			w.manifest.Backup.Unreadable = addRange(w.manifest.Backup.Unreadable, lost)
		}
	}
	return last.Next, nil
}

func (w *writer) add(ctx context.Context, rec *stream.Record) error {
	if w.download != nil {
		if w.download.addRecord(rec); w.download.isExcessive() {
			return ErrFragmented
		}
	}
	if w.open.full(w.opts.SegmentData) {
		w.closeSegment(ctx, &rec.At)
	}
	if len(w.open.records) == 0 {
		if err := w.uploader.reserve(ctx); err != nil {
			return err
		}
	}
	w.noteUnreadable(rec)
	err := w.open.add(rec)
	if w.opts.Progress != nil {
		p := w.manifest.Backup.Progress
		p.add(w.open.progress)
		p.Stored = w.uploader.stored.Load()
		w.opts.Progress(p)
	}
	return err
}

// closeSegment starts the upload of the open segment. next is nil after the last record.
func (w *writer) closeSegment(ctx context.Context, next *stream.Position) {
	w.manifest.Backup.add(w.open.progress)
	w.uploader.start(ctx, w.open, next)
	w.open = &segmentBuilder{recipients: w.open.recipients}
}

// commit writes the manifest. It then checks that no concurrent Prune has deleted what the backup needs.
func (w *writer) commit(ctx context.Context) (Backup, error) {
	m, now := w.manifest, w.opts.Now
	if now == nil {
		now = time.Now
	}
	m.Backup.Finished = now().UTC()
	names, err := w.repo.writeManifest(ctx, m)
	if err != nil {
		return Backup{}, err
	}
	c, err := w.repo.load(ctx)
	if err != nil {
		return Backup{}, err
	}
	if _, ok := c.extensible(m, m.Backup.Recipients); !ok || c.missing(m) != nil {
		lost := ashlar.E("write backup", ashlar.Conflict, m.Backup.ID, errors.New("objects that the backup needs were deleted while it ran; run it again"))
		return Backup{}, errors.Join(lost, w.repo.deleteObjects(ctx, names))
	}
	return m.Backup, nil
}
