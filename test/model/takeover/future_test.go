package takeover

import (
	"slices"

	"github.com/zeebo/xxh3"

	"github.com/ashlarfs/ashlar/internal/chunkserver/replica/protocol"
	"github.com/ashlarfs/ashlar/internal/chunkserver/store/coding"
)

// noPrimary stands for the primary of a state that awaits a fault.
const noPrimary = -1

// future sums up the takeovers that can finish after a state. It does not depend on what the clients know.
type future struct {
	// broken has a bit for each value of promises that one of them breaks.
	broken uint32
	// content numbers what they serve. It is 0 without any takeover, and -1 if they disagree.
	content int16
	// fetched has a bit for each operation whose blocks they read.
	fetched uint8
}

func (f *future) add(other future) {
	f.broken, f.fetched = f.broken|other.broken, f.fetched|other.fetched
	if f.content == 0 {
		f.content = other.content
	} else if other.content != 0 && other.content != f.content {
		f.content = -1
	}
}

func (s state) allows(f future) bool {
	return f.broken&s.bit() == 0 && (s.served == 0 || f.content == 0 || f.content == s.served)
}

// asksFormer reports whether a primary can need the replicas that have left. A group fails if another one asks them.
func (s state) asksFormer(primary int) bool {
	return s.disks[primary].now().state.Unclean(life) || slices.ContainsFunc(s.disks, func(d disk) bool { return d.damaged != 0 })
}

// appendRelation encodes what a takeover uses of two histories and change lists.
func appendRelation(b []byte, primary, other *image) []byte {
	common := protocol.Common(primary.state, other.state)
	for i := range layerCount {
		b = coding.AppendUints(b, coding.Flag(protocol.Later(primary.layers[i].changed, other.layers[i].changed).Compare(common) > 0))
	}
	return coding.AppendUints(b, coding.Flag(protocol.IsSource(primary.state, other.state)))
}

// remember explores a state once, whatever the order of its disks. It repeats that only to find the path to a broken promise.
func (x *explorer) remember(s state, primary int, explore func() future) future {
	key := uint64(s.faults)
	for i, d := range s.disks {
		b := coding.AppendUints(make([]byte, 0, 128), coding.Flag(i == primary), d.damaged, uint64(d.left))
		switch now := d.now(); {
		case s.faults < x.faults:
			for _, m := range d.images {
				b = coding.AppendFixed(b, m.hash)
			}
		// No fault follows the last takeover, so only what that one reads counts.
		case i == primary:
			b = coding.AppendUints(coding.AppendFixed(b, now.withoutPast), now.state.Life, uint64(len(now.state.InSync)))
		case d.left == 0 || s.asksFormer(primary):
			b = appendRelation(coding.AppendFixed(b, now.withoutPast), s.disks[primary].now(), now)
		}
		key += xxh3.Hash(b)
	}
	f, ok := x.futures[key]
	if !ok || !s.allows(f) {
		f = explore()
		x.futures[key] = f
	}
	return f
}
