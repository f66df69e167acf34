package history

import (
	"encoding/binary"
	"fmt"
	"slices"
	"strings"

	"github.com/anishathalye/porcupine"
)

// BlockSize is the size of a block that is read and written, in bytes.
const BlockSize = 4096

// Fill makes b the content of a value: the value and where the word stands,
// mixed, in every eight bytes. Zero is all zeros, as a block never written.
func Fill(b []byte, value uint64) {
	if value == 0 {
		clear(b)
		return
	}
	for i := 0; i+8 <= len(b); i += 8 {
		binary.LittleEndian.PutUint64(b[i:], value^uint64(i)*0x9E3779B97F4A7C15)
	}
}

// Value returns the value that b is the content of, an error if it is that of
// none: a torn block.
func Value(b []byte) (uint64, error) {
	if len(b) < 8 {
		return 0, fmt.Errorf("block of %d bytes", len(b))
	}
	v := binary.LittleEndian.Uint64(b)
	if v == 0 {
		for i, x := range b {
			if x != 0 {
				return 0, fmt.Errorf("torn block: zero at the start, %#x at byte %d", x, i)
			}
		}
		return 0, nil
	}
	for i := 0; i+8 <= len(b); i += 8 {
		if got := binary.LittleEndian.Uint64(b[i:]) ^ uint64(i)*0x9E3779B97F4A7C15; got != v {
			return 0, fmt.Errorf("torn block: value %d at the start, word of value %d at byte %d", v, got, i)
		}
	}
	return v, nil
}

// Values returns the different values whose words are in b, in the order in
// which they come: more than one in a torn block.
func Values(b []byte) (out []uint64) {
	for i := 0; i+8 <= len(b); i += 8 {
		v := binary.LittleEndian.Uint64(b[i:])
		if v != 0 {
			v ^= uint64(i) * 0x9E3779B97F4A7C15
		}
		if !slices.Contains(out, v) {
			out = append(out, v)
		}
	}
	return out
}

// blockState is what a block is, and what it may be after a loss of power: the
// values since the one that was synced last, that one included, eight bytes
// each, sorted. Without losses of power kept is "".
type blockState struct {
	now  uint64
	kept string
}

// torn is what a block is that has parts of several writes: the value of none.
const torn = ^uint64(0)

// after returns what the block may be after a loss of power. What is found then
// is perhaps on one disk alone, so what else was possible still is. A write that was not
// synced may be torn, on every copy.
func (s blockState) after() (out []any) {
	for at := 0; at < len(s.kept); at += 8 {
		out = append(out, blockState{binary.BigEndian.Uint64([]byte(s.kept[at:])), s.kept})
	}
	if len(s.kept) > 8 {
		out = append(out, blockState{torn, s.kept})
	}
	return out
}

// blockModel is the model of one block: a read returns the last write. An unanswered write may have
// taken effect or not.
var blockModel = modelOfBlocks(func(v uint64, _ bool, _ string) blockState { return blockState{now: v} })

// unobserved stands for all values that no operation reads or compares with.
const unobserved = torn - 1

// powerBlockModel is blockModel for a history with power losses. These leave the last synced value, or
// any later one. States that no operation can tell apart are equal, or their number would grow
// exponentially with the unanswered writes.
func powerBlockModel(ops []Op) porcupine.Model {
	observed := observedValues(ops)
	return modelOfBlocks(func(v uint64, synced bool, kept string) blockState {
		if !observed[v] {
			v = unobserved
		}
		b := string(binary.BigEndian.AppendUint64(nil, v))
		if synced {
			return blockState{v, b}
		}
		at := 0
		for at < len(kept) && kept[at:at+8] < b {
			at += 8
		}
		if len(kept) > 8 && strings.HasPrefix(kept[at:], b) { // the block may already be torn
			return blockState{v, kept}
		}
		return blockState{v, kept[:at] + b + kept[at:]}
	})
}

// observedValues returns the values that the operations of one block read or compare with.
func observedValues(ops []Op) map[uint64]bool {
	observed := map[uint64]bool{}
	for i := range ops {
		if o := &ops[i]; o.Kind == BlockRead {
			observed[o.Value] = true
		} else if o.Kind == BlockSwap {
			observed[o.Old] = true
		}
	}
	return observed
}

// swap is what a block may be after a compare and write.
func swap(o *Op, s blockState, write func(v uint64, synced bool, kept string) blockState) []any {
	switch same := s.now == o.Old; {
	case o.Unknown() || o.GaveUp != 0:
		if same {
			return []any{write(o.Value, false, s.kept), s}
		}
		return []any{s}
	case o.Differs == same:
		return nil
	case o.Differs:
		return []any{s}
	}
	return []any{write(o.Value, o.Sync, s.kept)}
}

func modelOfBlocks(write func(v uint64, synced bool, kept string) blockState) porcupine.Model {
	return (&porcupine.NondeterministicModel{
		Init: func() []any { return []any{write(0, true, "")} },
		Step: func(state, input, _ any) []any {
			o, s := input.(*Op), state.(blockState)
			switch {
			case o.Kind == BlockWrite && (o.Unknown() || o.GaveUp != 0):
				return []any{write(o.Value, false, s.kept), s}
			case o.Kind == BlockWrite:
				return []any{write(o.Value, o.Sync, s.kept)}
			case o.Kind == BlockSwap:
				return swap(o, s, write)
			case o.Kind == BlockSync:
				return []any{write(s.now, true, s.kept)}
			case o.Kind == PowerLoss:
				return s.after()
			case o.Value == s.now:
				return []any{s}
			}
			return nil
		},
		DescribeOperation: func(input, _ any) string { return input.(*Op).String() },
	}).ToModel()
}
