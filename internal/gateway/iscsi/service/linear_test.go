package service

import (
	"context"
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/gateway/iscsi/iscsitest"
	"github.com/ashlarfs/ashlar/internal/state"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/test/model/history"
)

const (
	linearBlocks     = 4
	linearInitiators = 5
	linearTime       = 4 * time.Second
	// unansweredMax is how many changes of a block may be without an answer: every one
	// doubles what there is to check.
	unansweredMax = 25
)

// where has the current portals of the gateways.
type where struct {
	mu    sync.Mutex
	addrs []string
	// unanswered counts the changes of each block of which it is not known whether they
	// were made.
	unanswered [linearBlocks]atomic.Int32
}

func (w *where) any(rng *rand.Rand) string {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.addrs[rng.IntN(len(w.addrs))]
}

// user is an initiator that uses blocks through whichever gateway it meets.
type user struct {
	id    int
	rng   *rand.Rand
	conn  *iscsitest.Conn
	notes *history.Recorder
	count uint64
	seen  [linearBlocks]uint64
}

func now() int64 { return int64(clock.Real.Now()) }

// try sends a command once; status is 255 if there was no answer.
func (u *user) try(ctx context.Context, w *where, op byte, block, in int, out []byte) (status byte, data []byte) {
	for ctx.Err() == nil {
		if u.conn == nil {
			conn, err := iscsitest.Dial(ctx, w.any(u.rng), iscsitest.Options{Target: disk1, Initiator: "iqn.2026-01.me:" + strconv.Itoa(u.id)})
			if err != nil {
				return 255, nil
			}
			u.conn = conn
		}
		cdb := make([]byte, 16)
		cdb[0] = op
		binary.BigEndian.PutUint64(cdb[2:], uint64(block)*8)
		cdb[13] = 8 // of 512 bytes; COMPARE AND WRITE has its length there, too
		r, err := u.conn.Do(&iscsitest.Command{LUN: [8]byte{1: 1}, CDB: cdb, In: in, Out: out})
		if err != nil {
			_ = u.conn.Close()
			u.conn = nil
			return 255, nil
		}
		if r.Status == 2 && r.Sense[2]&0xf == 6 {
			continue
		}
		if r.Status == 2 {
			return r.Sense[2] & 0xf, nil
		}
		if r.Status != 0 {
			return 255, nil
		}
		return 0, r.In
	}
	return 255, nil
}

func (u *user) step(t *testing.T, ctx context.Context, w *where) {
	if u.conn != nil && u.rng.IntN(30) == 0 { // by another path
		_ = u.conn.Close()
		u.conn = nil
	}
	block := u.rng.IntN(linearBlocks)
	u.count++
	o := history.Op{Client: u.id, Process: u.id + 1, Kind: history.BlockWrite, Key: strconv.Itoa(block), Value: uint64(u.id+1)<<32 | u.count, Call: now()}
	data := make([]byte, history.BlockSize)
	history.Fill(data, o.Value)
	var status byte
	kind := u.rng.IntN(3)
	if w.unanswered[block].Load() > unansweredMax {
		kind = 0
	}
	switch kind {
	case 0:
		o.Kind = history.BlockRead
		var in []byte
		if status, in = u.try(ctx, w, 0x88, block, history.BlockSize, nil); status != 0 {
			return
		}
		v, err := history.Value(in)
		if err != nil {
			t.Error(err)
		}
		o.Value, u.seen[block] = v, v
	case 1:
		status, _ = u.try(ctx, w, 0x8a, block, 0, data)
	default:
		o.Kind, o.Old = history.BlockSwap, u.seen[block]
		old := make([]byte, history.BlockSize)
		history.Fill(old, o.Old)
		status, _ = u.try(ctx, w, 0x89, block, 0, append(old, data...))
		if o.Differs = status == 0xe; o.Differs {
			status = 0
		}
	}
	o.Return = now()
	if status != 0 {
		o.GaveUp, o.Return = o.Return, history.Never
		w.unanswered[block].Add(1)
	}
	u.notes.Add(o)
}

// I-9: initiators use the same blocks through three gateways while images move, and gateways fail and return.
func TestAnImageIsLinearizableWhileItMoves(t *testing.T) {
	t.Parallel()
	w := newWorld()
	w.stable = time.Millisecond
	id := fmt.Sprintf("%p", w.image("default/a", 1<<20))
	w.change(t, addTarget(admin.LUN{Number: 1, Source: "default/a"}))
	names := []string{"n1", "n2", "n3"}
	at, members := &where{addrs: make([]string, len(names))}, make([]*member, len(names))
	begin := func(i int) {
		_, m, addr := w.start(t, names[i])
		login(t, addr, iscsitest.Options{Target: disk1})
		at.mu.Lock()
		at.addrs[i], members[i] = addr, m
		at.mu.Unlock()
	}
	for i := range names {
		begin(i)
	}
	notes := history.NewRecorder(nil)
	ctx, cancel := context.WithTimeout(t.Context(), linearTime)
	defer cancel()
	var users sync.WaitGroup
	for i := range linearInitiators {
		users.Go(func() {
			u := &user{id: i, rng: rand.New(rand.NewPCG(1, uint64(i))), notes: notes}
			for ctx.Err() == nil {
				u.step(t, ctx, at)
			}
		})
	}
	rng, moves, losses := rand.New(rand.NewPCG(1, 99)), 0, 0
	for tick := time.NewTicker(100 * time.Millisecond); ctx.Err() == nil; <-tick.C {
		i := rng.IntN(len(names))
		if rng.IntN(4) == 0 {
			members[i].fence()
			begin(i)
			losses++
			continue
		}
		if err := state.ChangeImageOwner(ctx, w, id, func(o *state.ImageOwner) { o.Wanted = names[i] }); err == nil {
			moves++
		}
	}
	users.Wait()
	ops, err := notes.Ops()
	if err != nil {
		t.Fatal(err)
	}
	answered := len(ops) - len(slices.DeleteFunc(slices.Clone(ops), func(o history.Op) bool { return !o.Unknown() }))
	t.Logf("%d commands, %d of them answered; the image was sent elsewhere %d times, a gateway was lost %d times", len(ops), answered, moves, losses)
	if answered < 100 {
		t.Error("too few to tell anything")
	}
	if err := history.Check(ops, time.Minute, t.TempDir()); err != nil {
		t.Error(err)
	}
}
