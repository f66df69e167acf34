package chunkserver

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"io/fs"
	"path"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore"
	"github.com/ashlarfs/ashlar/internal/sys/checksum"
	"github.com/ashlarfs/ashlar/internal/sys/vfs"
	"github.com/ashlarfs/ashlar/internal/sys/vfs/header"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// Each disk records how far the masters' log has advanced, so that masters
// restored from a backup notice that they are behind (docs/internals/protocol/recovery.md).
// The file, docs/internals/format/disk.md:
//
//	 0  header  64 bytes, package header
//	64  term    u64
//	72  index   u64
//	80  nonce   u64
//	88  crc     u32, CRC-32C of bytes 64-87
//	92  the required position, in the same form; its CRC-32C covers bytes 64-87 and 92-115
const (
	// PositionName is the name of the file in a disk's directory.
	PositionName    = "position"
	positionVersion = 1
	positionSize    = header.Size + 28 // before 0.12.0
	positionsSize   = positionSize + 28
)

// PositionMagic is the magic of that file.
var PositionMagic = header.Magic([]byte("ASHLPOSN"))

const (
	// positionSyncEvery is how long a written position may stay unsynced.
	positionSyncEvery = time.Second
	// positionWriteWait is how long a slow disk may delay a request that waits for a position.
	positionWriteWait = 100 * time.Millisecond
	// positionCall is how long the leader has to respond.
	positionCall = 5 * time.Second
)

func encodePositions(cluster ashlar.ClusterID, p wire.LeaderPositions) []byte {
	b, summed := header.Header{Magic: PositionMagic, Version: positionVersion, Cluster: cluster}.Encode(), wire.Encoder(nil)
	for _, at := range []wire.Position{p.Current, p.Required} {
		start := len(summed.Bytes())
		at.Fields(summed)
		b = binary.LittleEndian.AppendUint32(append(b, summed.Bytes()[start:]...), checksum.Of(summed.Bytes()))
	}
	return b
}

// requiredPosition returns the required position in a valid position file. If an older release has
// written the file last, the current position is required.
func requiredPosition(b []byte, cluster ashlar.ClusterID, current wire.Position) wire.Position {
	p := wire.LeaderPositions{Current: current}
	if p.Required.Fields(wire.Decoder(b[positionSize:])); !slices.Equal(b, encodePositions(cluster, p)) {
		return current
	}
	return p.Required
}

// ReadPositionFile decodes a disk's position file. Errors are of kind Corrupt or Version.
func ReadPositionFile(b []byte, name string) (ashlar.ClusterID, wire.Position, error) {
	var p wire.Position
	h, err := header.Decode(b, header.Header{Magic: PositionMagic, Version: positionVersion}, name)
	if err != nil {
		return h.Cluster, p, err
	}
	const end = positionSize - 4
	if len(b) < positionSize || checksum.Of(b[header.Size:end]) != binary.LittleEndian.Uint32(b[end:]) {
		return h.Cluster, p, ashlar.E("read", ashlar.Corrupt, name, errors.New("checksum mismatch"))
	}
	p.Fields(wire.Decoder(b[header.Size:end]))
	return h.Cluster, p, nil
}

// positionFile is the position of one open disk. One goroutine writes it and
// another syncs it, so a slow disk delays no other.
type positionFile struct {
	fs      vfs.FS
	name    string
	cluster ashlar.ClusterID
	used    bool // see wire.DiskPosition
	wake    chan struct{}
	dirty   atomic.Bool
	synced  bool // a position was synced since the disk was opened; only write uses it
	// writing orders the writes to the file, so that rewrite never restores an older position.
	// It is taken before mu.
	writing sync.Mutex

	mu      sync.Mutex
	latest  wire.LeaderPositions
	written chan struct{} // closed when latest is written; nil if it is already
}

// loadPosition reads the position of a disk that is being opened.
func (s *Server) loadPosition(fsys vfs.FS, store *chunkstore.Disk) *positionFile {
	p := &positionFile{
		fs: fsys, name: path.Join(store.Dir(), PositionName), cluster: s.cfg.Cluster, wake: make(chan struct{}, 1),
		used: store.Chunks() > 0 || len(store.Groups()) > 0,
	}
	f, err := fsys.Open(p.name)
	if err == nil {
		b := make([]byte, positionsSize)
		n, rerr := f.ReadAt(b, 0)
		if err = errors.Join(eofIsNil(rerr), f.Close()); err == nil && n > 0 {
			var cluster ashlar.ClusterID
			var at wire.Position
			if cluster, at, err = ReadPositionFile(b[:n], p.name); err == nil && cluster == p.cluster {
				p.latest = wire.LeaderPositions{Current: at, Required: requiredPosition(b[:n], cluster, at)}
			}
		}
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		s.log.Warn("cannot read a disk's record of the masters' Raft log position, which detects outdated masters; the record will be rewritten", "file", p.name, "err", err)
	}
	return p
}

func (p *positionFile) get() wire.Position { return p.record().Current }

func (p *positionFile) record() wire.LeaderPositions {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.latest
}

// advance has a newer position written. It returns a channel that is closed
// when the write has ended, or nil if there is nothing to wait for.
func (p *positionFile) advance(to *wire.LeaderPositions, replace bool) <-chan struct{} {
	p.mu.Lock()
	defer p.mu.Unlock()
	next := p.latest
	if replace || to.Current.After(next.Current) {
		next.Current = to.Current
	}
	if to.Required.After(next.Required) || next.Required.After(next.Current) {
		next.Required, next.Unarchived = to.Required, next.Unarchived || to.Unarchived
	}
	if next != p.latest {
		p.latest = next
		if p.written == nil {
			p.written = make(chan struct{})
			p.wake <- struct{}{}
		}
	}
	return p.written
}

// keepPosition writes and syncs the position of a disk until the disk is closed.
// A failure only weakens the detection of restored masters, so it is logged and
// the next position is tried.
func (s *Server) keepPosition(w *watch) {
	p := w.position
	s.keepers.Go(func() {
		for failing := false; ; {
			select {
			case <-p.wake:
			case <-w.over.Done():
				return
			}
			p.mu.Lock()
			at, written := p.latest, p.written
			p.written, p.latest.Unarchived = nil, false
			p.mu.Unlock()
			err := p.write(at)
			close(written)
			if err != nil && !failing {
				s.log.Warn("cannot write a disk's record of the masters' Raft log position, which detects outdated masters", "file", p.name, "err", err)
			}
			failing = err != nil
		}
	})
	s.keepers.Go(func() {
		w.findMedium()
		tick := s.clk.NewTicker(positionSyncEvery)
		defer tick.Stop()
		for w.over.Err() == nil {
			select {
			case <-tick.C():
			case <-w.over.Done():
			}
			w.probe()
			if p.dirty.Swap(false) && !w.gaveUp() {
				if err := p.sync(); err != nil {
					s.log.Debug("cannot sync the Raft log position recorded on a disk", "file", p.name, "err", err)
				}
			}
		}
	})
}

// write syncs at once if the log archive has a gap, because a restore learns of the gap only from this file.
func (p *positionFile) write(at wire.LeaderPositions) error {
	f, created, err := p.fs.OpenOrCreate(p.name)
	if err != nil {
		return err
	}
	p.writing.Lock()
	_, err = f.WriteAt(encodePositions(p.cluster, at), 0)
	p.writing.Unlock()
	p.dirty.Store(true)
	if err == nil && (created || !p.synced) {
		err = errors.Join(f.Sync(), p.fs.SyncDir(path.Dir(p.name)))
		p.synced = err == nil
	} else if err == nil && at.Unarchived {
		err = f.Sync()
	}
	return errors.Join(err, f.Close())
}

// rewrite writes and syncs the latest position, even if the file has it already. It does not
// create the file, because the disk may have been unmounted.
func (p *positionFile) rewrite() error {
	f, err := p.fs.Open(p.name)
	if err != nil {
		return err
	}
	p.writing.Lock()
	_, err = f.WriteAt(encodePositions(p.cluster, p.record()), 0)
	p.writing.Unlock()
	if err == nil {
		p.dirty.Store(false)
		err = f.Sync()
	}
	return errors.Join(err, f.Close())
}

func (p *positionFile) sync() error {
	f, err := p.fs.Open(p.name)
	if err != nil {
		return err
	}
	return errors.Join(f.Sync(), f.Close())
}

// positions returns the positions on the open disks, and their files in the same order.
func (s *Server) positions() (wire.DiskPositions, []*watch) {
	out := wire.DiskPositions{Node: s.cfg.Name}
	var open []*watch
	s.openMu.Lock()
	defer s.openMu.Unlock()
	for _, d := range s.disks {
		if w := cmp.Or(d.opened, d.watch); w != nil {
			open = append(open, w)
			out.Disks = append(out.Disks, wire.DiskPosition{UUID: w.store.UUID(), Path: d.path, Position: w.position.get(), Used: w.position.used})
		}
	}
	return out, open
}

func (s *Server) handleGetDiskPositions(context.Context, *rpc.Request) (wire.Message, error) {
	out, _ := s.positions()
	return &out, nil
}

// exchangePositions has the leader check the positions on the disks, and
// records the leader's position on them. It waits up to writeWait for the disks.
func (s *Server) exchangePositions(ctx context.Context, writeWait time.Duration) error {
	ctx, cancel := context.WithTimeout(ctx, positionCall)
	defer cancel()
	have, open := s.admittedPositions()
	reply, err := s.askPositions(ctx, have)
	if err != nil {
		if ashlar.KindOf(err) == ashlar.Unsupported { // the leader is of an earlier release
			return nil
		}
		return err
	}
	// A new leader does not know which position the requests of its predecessor require.
	s.observeTerm(reply.Current.Term)
	var writes []<-chan struct{}
	for i, w := range open {
		if w.gaveUp() || w.store.Failed() != nil {
			continue // it may be unmounted by now
		}
		// The leader has accepted the old position, even one of another history on an unused disk.
		replace := w.position.get() == have.Disks[i].Position
		if written := w.position.advance(reply, replace); written != nil && w.over.Err() == nil {
			writes = append(writes, written)
		}
	}
	ctx, cancel = context.WithTimeout(ctx, writeWait)
	defer cancel()
	for _, written := range writes {
		select {
		case <-written:
		case <-ctx.Done():
		}
	}
	return nil
}

// askPositions returns the leader's positions. A leader before 0.12.0 may require its whole log.
func (s *Server) askPositions(ctx context.Context, have wire.DiskPositions) (*wire.LeaderPositions, error) {
	reply := new(wire.LeaderPositions)
	if err := s.cfg.Leader.Call(ctx, &wire.ExchangePositions{DiskPositions: have}, reply); ashlar.KindOf(err) != ashlar.Unsupported {
		return reply, err
	}
	var old wire.PositionReply
	err := s.cfg.Leader.Call(ctx, &wire.CheckPositions{DiskPositions: have}, &old)
	return &wire.LeaderPositions{Current: old.Position, Required: old.Position}, err
}

// confirmMasters is exchangePositions before a step that must not happen under
// masters that are behind the disks. Disks without a position prove nothing.
func (s *Server) confirmMasters(ctx context.Context) error {
	have, _ := s.admittedPositions()
	for _, d := range have.Disks {
		if d.Position.Term != 0 {
			return s.exchangePositions(ctx, positionWriteWait)
		}
	}
	return nil
}

// recordFirstPositions gives a synced position to disks that have none, and waits
// at most wait for that. Call it only after the masters have accepted the disks:
// the position of a foreign history would later stop the right masters.
func (s *Server) recordFirstPositions(wait time.Duration) {
	have, _ := s.admittedPositions()
	if !slices.ContainsFunc(have.Disks, func(d wire.DiskPosition) bool { return d.Position.Term == 0 }) {
		return
	}
	ctx, cancel := context.WithTimeout(s.ctx, wait)
	defer cancel()
	_ = s.exchangePositions(ctx, wait) // positionLoop repeats it and handles a refusal
}

// afterPosition wraps the handler of a request by which the masters destroy
// data. The disks first record a position that includes the decision.
func (s *Server) afterPosition(h rpc.Handler) rpc.Handler {
	return func(ctx context.Context, r *rpc.Request) (wire.Message, error) {
		if err := s.confirmMasters(ctx); err != nil {
			return nil, ashlar.E("check masters", ashlar.NotReady, "", err)
		}
		return h(ctx, r)
	}
}

// positionLoop keeps the positions on the disks up to date.
func (l *incarnation) positionLoop() {
	for l.ctx.Err() == nil {
		if err := l.s.exchangePositions(l.ctx, positionWriteWait); errors.Is(err, ashlar.Fenced) {
			l.cancel(err)
		}
		l.s.sleep(l.ctx, l.every/2)
	}
}
