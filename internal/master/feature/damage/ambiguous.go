package damage

import (
	"context"
	"fmt"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/leader"
	"github.com/ashlarfs/ashlar/internal/master/meta"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace/filescan"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/wire"
	"github.com/ashlarfs/ashlar/report"
)

// reportAmbiguous serves wire.ReportAmbiguous.
func (f *tracker) reportAmbiguous(ctx context.Context, r *rpc.Request) (wire.Message, error) {
	q := r.Msg.(*wire.ReportAmbiguous)
	if _, err := f.l.Chunkserver(q.Session); err != nil {
		return nil, err
	}
	// Naming a file can be too slow for a transaction.
	name, err := leader.Query(f.l, func(tx meta.Tx) (report.FileName, error) {
		owners, _, err := f.owners(tx, q.Chunk.Layer, q.Origin.Owner)
		if len(owners) == 0 {
			return report.FileName{}, err
		}
		names, err := filescan.Names(tx, owners[:1])
		return names[owners[0]], err
	})
	if err != nil {
		return nil, err
	}
	return &wire.Empty{}, f.l.Change(ctx, func(tx meta.Tx, _ *meta.Env) (string, error) {
		owners, known, err := f.owners(tx, q.Chunk.Layer, q.Origin.Owner)
		if err != nil {
			return "", err
		}
		chunks := []chunkCount{{q.Chunk.Index, q.Blocks}}
		records := recordsFor(owners, chunks)
		if !known {
			records = []record{{id: uint64(q.Chunk.Layer), isLayer: true, chunks: chunks}}
		}
		added, err := addRecords(tx, records)
		if added {
			err = f.term.Events(tx, nil).Add(q.Event(name.Text()))
		}
		return fmt.Sprintf("layer %d has ambiguous blocks", q.Chunk.Layer), err
	})
}

// outdatedRecords returns the records of deleted files, and of layers whose files are known now. It
// also returns the records that replace the latter.
func (f *tracker) outdatedRecords(tx meta.Tx) (outdated, replacements []record, err error) {
	records, err := loadRecords(tx)
	for _, r := range records {
		if !r.isLayer {
			if r.id != overflowID && !fileExists(tx, ashlar.Inode(r.id)) {
				outdated = append(outdated, r)
			}
			continue
		}
		owners, known, err := f.owners(tx, ashlar.LayerID(r.id), 0)
		if err != nil {
			return nil, nil, err
		}
		if known {
			outdated, replacements = append(outdated, r), append(replacements, recordsFor(owners, r.chunks)...)
		}
	}
	return outdated, replacements, err
}

// updateRecords deletes or replaces the outdated records.
func (f *tracker) updateRecords(ctx context.Context) error {
	due, err := leader.Query(f.l, func(tx meta.Tx) (bool, error) {
		outdated, _, err := f.outdatedRecords(tx)
		return len(outdated) > 0, err
	})
	if err != nil || !due {
		return err
	}
	return f.l.Change(ctx, func(tx meta.Tx, _ *meta.Env) (string, error) {
		outdated, replacements, err := f.outdatedRecords(tx)
		if err != nil {
			return "", err
		}
		for _, r := range outdated {
			tx.Delete(key.Ambiguous(r.id))
		}
		_, err = addRecords(tx, replacements)
		return "records of ambiguous blocks", err
	})
}

// acknowledgeFiles serves wire.AcknowledgeFiles.
func (f *tracker) acknowledgeFiles(ctx context.Context, r *rpc.Request) (wire.Message, error) {
	q := r.Msg.(*wire.AcknowledgeFiles)
	return &wire.Empty{}, f.l.Change(ctx, func(tx meta.Tx, _ *meta.Env) (string, error) {
		records, err := loadRecords(tx)
		records = slices.DeleteFunc(records, func(r record) bool { return !q.All && !slices.Contains(q.Inodes, ashlar.Inode(r.id)) })
		if err != nil || len(records) == 0 {
			return "", err
		}
		for _, r := range records {
			tx.Delete(key.Ambiguous(r.id))
		}
		e := wire.Event{Kind: wire.EventLoss, Subject: "ambiguous blocks", What: fmt.Sprintf("acknowledged: %d files", len(records))}
		return "ambiguous blocks acknowledged", f.term.Events(tx, r.Peer).Add(e)
	})
}
