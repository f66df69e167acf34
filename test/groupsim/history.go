package groupsim

import (
	"fmt"
	"math"
	"slices"
)

// never is later than all instants.
const never = math.MaxInt

// anything is the value of a write after which a cell may have any content.
const anything = math.MaxUint64

// garbled is the value of a cell whose bytes match no single write.
const garbled = anything - 1

// write is what the clients know about a change of some cells.
type write struct {
	value   uint64 // 0 for zeros
	invoked int
	// replied says that no retry follows.
	replied bool
}

// candidate is a write that a read of a cell may return.
type candidate struct {
	*write
	// By done the write has taken effect, if it ever does. A read that starts after dead must not return it.
	done, dead int
	// buried says that its death is durable.
	buried bool
	// revived says that only a loss has made it possible again.
	revived bool
}

// cell checks that the reads of one cell are linearizable. Times are ticks of one counter.
type cell []candidate

func (c *cell) invoke(w *write) { *c = append(*c, candidate{write: w, done: never, dead: never}) }

// finish notes that a write has taken effect by now, or never will.
func (c cell) finish(w *write, now int) {
	for i := range c {
		if c[i].write == w {
			c[i].done = min(c[i].done, now)
		}
	}
}

// kill notes that later reads must not return some candidates.
func (c cell) kill(now int, dies func(candidate) bool) {
	for i := range c {
		if dies(c[i]) {
			c[i].dead = min(c[i].dead, now)
		}
	}
}

// acknowledge notes that a write has succeeded.
func (c cell) acknowledge(w *write, now int) {
	c.finish(w, now)
	c.kill(now, func(other candidate) bool { return other.done < w.invoked })
}

// read checks the result of a read that has run from start until now. It reports whether only a loss explains the result.
func (c cell) read(value uint64, start, now int) (reverted bool, err error) {
	matches := func(w candidate) bool { return w.dead > start && (w.value == value || w.value == anything) }
	first := slices.IndexFunc(c, matches)
	if first < 0 {
		text := ""
		for _, w := range c {
			text += fmt.Sprintf(" %d(dead %v, synced %v)", w.value, w.dead != never, w.buried)
		}
		return false, fmt.Errorf("it has the value %d, but the writes are%s", value, text)
	}
	if c[first].value == value && !slices.ContainsFunc(c[first+1:], matches) {
		c.finish(c[first].write, now)
	}
	c.kill(now, func(w candidate) bool { return w.done < start && !matches(w) })
	return !slices.ContainsFunc(c, func(w candidate) bool { return matches(w) && !w.revived }), nil
}

// sync notes that all changes before start are durable.
func (c cell) sync(start int) {
	for i := range c {
		c[i].buried = c[i].buried || c[i].dead <= start
	}
}

// lose notes a reported loss of the unsynced writes, or of all. A retry can then apply a lost write again.
func (c cell) lose(all bool) {
	for i := range c {
		if w := &c[i]; !w.buried || all {
			if w.dead, w.buried, w.revived = never, false, w.revived || w.dead != never; !w.replied {
				w.done = never
			}
		}
	}
}
