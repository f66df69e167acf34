package stripe

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

var codes = []wire.Code{{Data: 1, Parity: 1}, {Data: 1, Parity: 2}, {Data: 2, Parity: 1}, {Data: 4, Parity: 2}, {Data: 8, Parity: 2}}

// sample is a chunk and its stripe.
type sample struct {
	chunk  []byte
	absent []int // blocks
	ref    wire.StripeRef
	shards [][]byte
}

// newSample encodes random and compressible regions. If sparse is set, some blocks and regions are absent.
func newSample(t testing.TB, code wire.Code, compress, sparse bool, regions int) *sample {
	source := rand.NewChaCha8([32]byte{byte(regions)})
	rng, s := rand.New(source), &sample{chunk: make([]byte, regions*ashlar.RegionSize)}
	var compressor *Compressor
	if compress {
		compressor = new(Compressor)
	}
	b := NewBuilder(code, compressor, len(s.chunk))
	for region := range regions {
		mask := uint16(0xffff)
		if sparse && region > 0 {
			mask = uint16(rng.Uint32()) * uint16(rng.IntN(3))
		}
		random := []int{blockSize, 1000}[rng.IntN(2)]
		var packed []byte
		for i := range regionBlocks {
			block := s.chunk[region*ashlar.RegionSize+i*blockSize:][:blockSize]
			if mask&(1<<i) == 0 {
				s.absent = append(s.absent, region*regionBlocks+i)
				continue
			}
			source.Read(block[:random])
			packed = append(packed, block...)
		}
		b.Add(region, mask, packed)
	}
	e, err := b.Finish()
	if err != nil {
		t.Fatal(err)
	}
	s.ref = wire.StripeRef{ID: wire.StripeID{Set: 1, Code: code, ShardSize: e.ShardSize}, Layout: e.Layout}
	for p := range code.Shards() {
		s.shards = append(s.shards, slices.Concat(slices.Collect(e.Pieces(p))...))
		if len(s.shards[p]) != int(e.ShardSize) || sha256.Sum256(s.shards[p]) != e.Hashes[p] {
			t.Fatalf("shard %d does not match its size or hash", p)
		}
	}
	return s
}

func (s *sample) pages(p Plan) (pages []byte, positions map[int]bool) {
	positions = map[int]bool{}
	for e := range GeometryOf(s.ref.ID).Extents(p.Off, p.Len) {
		pages, positions[e.Position] = append(pages, s.shards[e.Position][e.Off:][:e.Len]...), true
	}
	return pages, positions
}

func TestEveryRangeReadsBack(t *testing.T) {
	var d Decompressor
	rng := rand.New(rand.NewPCG(1, 2))
	for _, code := range codes {
		for variant := range 12 {
			regions := []int{1, 13, 75}[variant/4]
			s := newSample(t, code, variant&1 != 0, variant&2 != 0, regions)
			for range 30 {
				first := rng.IntN(regions * regionBlocks)
				n := 1 + rng.IntN(regions*regionBlocks-first)>>rng.IntN(8)
				plan, err := NewPlan(s.ref, uint32(first*blockSize), n*blockSize)
				if err != nil {
					t.Fatal(err)
				}
				pages, _ := s.pages(plan)
				got, want := bytes.Repeat([]byte{1}, n*blockSize), s.chunk[first*blockSize:][:n*blockSize]
				missing, err := plan.Unpack(&d, got, pages, nil)
				var absent []int
				for _, block := range s.absent {
					if block >= first && block < first+n {
						absent = append(absent, block-first)
					}
				}
				if err != nil || !bytes.Equal(got, want) || !slices.Equal(missing, absent) || plan.Direct && !bytes.Equal(pages, want) || variant&3 == 0 && !plan.Direct {
					t.Fatalf("code %v, variant %d: %d blocks from %d are wrong: missing %v, error %v", code, variant, n, first, missing, err)
				}
			}
		}
	}
}

func TestOneBlockNeedsAtMostTwoShards(t *testing.T) {
	for _, regions := range []int{1, 2, 3, 40} {
		for _, compress := range []bool{false, true} {
			s := newSample(t, wire.Code{Data: 8, Parity: 2}, compress, false, regions)
			for block := range regions * regionBlocks {
				plan, _ := NewPlan(s.ref, uint32(block*blockSize), blockSize)
				if _, positions := s.pages(plan); len(positions) > 2 || !compress && plan.Len != PageSize {
					t.Fatalf("block %d of %d regions needs %d bytes of %d shards", block, regions, plan.Len, len(positions))
				}
			}
		}
	}
}

func TestAnyKShardsRestoreTheOthers(t *testing.T) {
	for _, code := range codes {
		s, all := newSample(t, code, false, false, 3), uint16(1)<<code.Shards()-1
		for a := range code.Shards() {
			for b := range code.Shards() {
				if a != b && code.Parity == 1 {
					continue
				}
				shards, want := slices.Clone(s.shards), uint16(1<<a|1<<b)
				shards[a], shards[b] = make([]byte, len(s.shards[a])), make([]byte, len(s.shards[b]))
				if err := Reconstruct(code, shards, all&^want, want); err != nil || !slices.EqualFunc(shards, s.shards, bytes.Equal) {
					t.Fatalf("code %v does not restore shards %d and %d: %v", code, a, b, err)
				}
			}
		}
	}
}

// A new version of the Reed-Solomon library must calculate the same parity.
func TestShardsKeepTheirFormat(t *testing.T) {
	h := sha256.New()
	for _, code := range codes {
		s := newSample(t, code, false, true, 200)
		h.Write(slices.Concat(append(s.shards, s.ref.Layout)...))
	}
	if got, want := fmt.Sprintf("%x", h.Sum(nil)), "339f1107b20119d59291a65ece875fcefb0dd9c27b20585ff767255be3022b08"; got != want {
		t.Errorf("the stripes have the hash %s, want %s", got, want)
	}
}

func TestALostPageAffectsOnlyItsFrames(t *testing.T) {
	b := NewBuilder(wire.Code{Data: 1, Parity: 1}, new(Compressor), 0)
	random := make([]byte, ashlar.RegionSize)
	rand.NewChaCha8([32]byte{}).Read(random)
	b.Add(0, 0b11, make([]byte, 2*blockSize))
	b.Add(1, 0xffff, random)
	e, err := b.Finish()
	if err != nil {
		t.Fatal(err)
	}
	plan, _ := NewPlan(wire.StripeRef{ID: wire.StripeID{Set: 1, Code: e.Code, ShardSize: e.ShardSize}, Layout: e.Layout}, 0, 2*ashlar.RegionSize)
	missing, err := plan.Unpack(new(Decompressor), make([]byte, 2*ashlar.RegionSize), e.rows[0][0], []int{0})
	if want := []int{0, 1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15, 16}; err != nil || !slices.Equal(missing, want) {
		t.Errorf("missing blocks %v, error %v, want %v", missing, err, want)
	}
}

func TestVerificationDetectsAChangeOfAnyShard(t *testing.T) {
	for _, code := range codes {
		b := NewBuilder(code, nil, 0)
		b.Add(0, 0xffff, bytes.Repeat([]byte{7}, ashlar.RegionSize))
		e, err := b.encode()
		if err != nil || e.verify(b.input.Sum64()) != nil || e.verify(0) == nil {
			t.Fatalf("code %v: the stripe does not verify against exactly its input: %v", code, err)
		}
		for p, shard := range e.rows[0] {
			shard[5] ^= 1
			if e.verify(b.input.Sum64()) == nil {
				t.Errorf("code %v: a change of shard %d verifies", code, p)
			}
			shard[5] ^= 1
		}
	}
}

func TestBuilderRefusesBadInput(t *testing.T) {
	block := make([]byte, blockSize)
	for name, add := range map[string]func(*Builder){
		"no data":         func(*Builder) {},
		"wrong length":    func(b *Builder) { b.Add(0, 3, block) },
		"repeated region": func(b *Builder) { b.Add(1, 1, block); b.Add(1, 2, block) },
		"beyond a chunk":  func(b *Builder) { b.Add(1024, 1, block) },
	} {
		b := NewBuilder(codes[2], nil, 0)
		add(b)
		if _, err := b.Finish(); !errors.Is(err, ashlar.Invalid) {
			t.Errorf("%s: got %v, want Invalid", name, err)
		}
	}
}

func FuzzUnpack(f *testing.F) {
	s := newSample(f, codes[0], true, true, 4)
	f.Add(s.ref.Layout, s.shards[0], uint8(0), uint8(64))
	f.Add([]byte{0, 0, 9, 9, 1, 0, 255, 255}, []byte{1}, uint8(15), uint8(2))
	var d Decompressor
	f.Fuzz(func(t *testing.T, layout, stream []byte, first, n uint8) {
		stream = slices.Concat(stream, make([]byte, PageSize-len(stream)%PageSize))
		ref := wire.StripeRef{ID: wire.StripeID{Set: 1, Code: codes[0], ShardSize: uint32(len(stream))}, Layout: layout}
		dst := make([]byte, int(n)*blockSize)
		plan, err := NewPlan(ref, uint32(first)*blockSize, len(dst))
		if err == nil {
			_, err = plan.Unpack(&d, dst, stream[plan.Off:][:plan.Len], nil)
		}
		if err != nil && !errors.Is(err, ashlar.Corrupt) {
			t.Errorf("got %v, want Corrupt", err)
		}
	})
}
