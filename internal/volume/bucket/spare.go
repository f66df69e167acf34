package bucket

import (
	"context"
	"path"

	"github.com/ashlarfs/ashlar/internal/wire"
)

// spareKey identifies the spare files of one user in one bucket.
type spareKey struct {
	ref      wire.BucketRef
	uid, gid uint32
	dir      string // empty unless the bucket's volume has several pools
}

// spares are staged files that wait for small objects. With them a small PUT costs one commit
// instead of two. Their number follows the demand, because they count towards inode quotas.
type spares struct {
	files []*file
	batch int     // how many the next refill asks for
	taken int     // since the last sweep
	fill  *refill // in progress, or nil
}

type refill struct {
	done chan struct{}
	err  error
}

// spare returns a staged file for a small object.
func (b *Bucket) spare(ctx context.Context, objectKey string) (*file, error) {
	for {
		f, fill := b.takeSpare(objectKey)
		if f != nil {
			return f, nil
		}
		select {
		case <-fill.done:
			if fill.err != nil {
				return nil, fill.err
			}
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

// takeSpare returns a spare file, or the refill to wait for.
func (b *Bucket) takeSpare(objectKey string) (f *file, fill *refill) {
	s, key := b.s, spareKey{b.ref, b.cred.UID, b.cred.GID, ""}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.severalPools[b.ref.Name] {
		key.dir, _ = path.Split(objectKey)
	}
	p := s.spares[key]
	if p == nil {
		p = &spares{batch: 1}
		s.spares[key] = p
	}
	if len(p.files) > 0 {
		f, p.files = p.files[0], p.files[1:]
		p.taken++
	}
	if p.fill == nil && (f == nil || len(p.files) < p.batch/4) {
		p.fill = &refill{done: make(chan struct{})}
		go b.refill(p, key.dir, p.batch)
		p.batch = min(2*p.batch, wire.StageMax)
	}
	return f, p.fill
}

func (b *Bucket) refill(p *spares, dir string, n int) {
	files, err := b.stageFiles(dir, &wire.StageFiles{Count: uint32(n)})
	b.s.mu.Lock()
	defer b.s.mu.Unlock()
	p.files, p.fill.err = append(p.files, files...), err
	close(p.fill.done)
	p.fill = nil
}

// shrinkSpares releases the spare files beyond the demand since the last sweep.
func (s *Session) shrinkSpares() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for key, p := range s.spares {
		for len(p.files) > p.taken {
			s.open[p.files[0].inode]--
			p.files = p.files[1:]
		}
		if p.taken == 0 && p.fill == nil {
			delete(s.spares, key)
		}
		p.batch, p.taken = max(1, min(p.batch, p.taken)), 0
	}
}
