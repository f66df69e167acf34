package shardstore

import (
	"cmp"
	"fmt"
	"strconv"
	"strings"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/stripe"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// DirName is the directory of a disk that contains its shards.
const DirName = "shards"

const (
	tempName   = "tmp"
	cursorName = "scrub"

	partialSuffix = ".partial"
	retiredSuffix = ".deleted-"
)

// Slot is one position of a shard set.
type Slot struct {
	Set      wire.ShardSetID
	Pool     uint32
	Code     wire.Code
	Position uint8
}

// SlotOf returns a position of a set.
func SlotOf(set *wire.ShardSet, position uint8) Slot {
	return Slot{Set: set.ID, Pool: set.Pool, Code: set.Code, Position: position}
}

// String returns the name of the slot's directory.
func (s Slot) String() string {
	return fmt.Sprintf("%016x.%d.%d.%d.%d", uint64(s.Set), s.Pool, s.Code.Data, s.Code.Parity, s.Position)
}

func (s Slot) compare(o Slot) int {
	return cmp.Or(cmp.Compare(s.Set, o.Set), cmp.Compare(s.Position, o.Position))
}

// accepts reports whether a stripe can have a shard in the slot.
func (s Slot) accepts(id wire.StripeID) bool {
	return stripe.Valid(id) && id.Set == s.Set && id.Code == s.Code && int(s.Position) < s.Code.Shards()
}

// The parsers accept only the exact names that this package writes.

func parseSlot(name string) (s Slot, ok bool) {
	_, err := fmt.Sscanf(name, "%x.%d.%d.%d.%d", &s.Set, &s.Pool, &s.Code.Data, &s.Code.Parity, &s.Position)
	return s, err == nil && s.Set != 0 && s.Code.Valid() && int(s.Position) < s.Code.Shards() && s.String() == name
}

func groupName(g ashlar.PGID) string { return fmt.Sprintf("%08x", uint32(g)) }

func parseGroup(name string) (ashlar.PGID, bool) {
	g, err := strconv.ParseUint(name, 16, 32)
	return ashlar.PGID(g), err == nil && groupName(ashlar.PGID(g)) == name
}

func fileName(e wire.ShardEntry) string {
	name := fmt.Sprintf("%016x.%016x.%08x", uint64(e.Stripe.Epoch), e.Stripe.Nonce, e.Stripe.ShardSize)
	if e.Partial {
		name += partialSuffix
	}
	if e.RetiredAt != 0 {
		name += retiredSuffix + strconv.FormatInt(e.RetiredAt, 10)
	}
	return name
}

func parseFile(s Slot, g ashlar.PGID, name string) (e wire.ShardEntry, ok bool) {
	rest, retiredAt, _ := strings.Cut(name, retiredSuffix)
	rest, e.Partial = strings.CutSuffix(rest, partialSuffix)
	epoch, rest, _ := strings.Cut(rest, ".")
	nonce, size, _ := strings.Cut(rest, ".")
	hex := func(s string) uint64 {
		n, _ := strconv.ParseUint(s, 16, 64) // the comparison below detects errors
		return n
	}
	e.Stripe = wire.StripeID{Set: s.Set, Group: g, Epoch: ashlar.Epoch(hex(epoch)), Nonce: hex(nonce), Code: s.Code, ShardSize: uint32(hex(size))}
	e.Position = s.Position
	if retiredAt != "" {
		e.RetiredAt, _ = strconv.ParseInt(retiredAt, 10, 64)
	}
	return e, s.accepts(e.Stripe) && fileName(e) == name
}
