package iscsi

import "testing"

// Commands that take long go to workers, but for trials, which get rarer; once they
// are short again the reader runs them all.
func TestTrialsOfLongCommands(t *testing.T) {
	s := &session{}
	c := &conn{sess: s, trial: trialFirst}
	if c.hands(&request{}, false) {
		t.Fatal("a command of which nothing is known was handed over")
	}
	s.cost.Store(int64(2 * inlineMax))
	for want := trialFirst; want <= 4*trialMax; want *= 2 {
		n := 1
		for c.hands(&request{}, false) {
			n++
		}
		if n != min(want, trialMax) {
			t.Fatalf("a trial after %d commands, want %d", n, min(want, trialMax))
		}
	}
	for n := 0; s.cost.Load() > int64(inlineMax); n++ {
		if s.learn(inlineMax / 2); n > 8 {
			t.Fatal("short commands are not believed")
		}
	}
	if c.hands(&request{}, false) || c.trial != trialFirst {
		t.Errorf("handed over though short, next trial after %d", c.trial)
	}
}

// Of commands that are neither short nor long a worker does one at a time, while the
// reader has another one.
func TestOneWorkerHelpsTheReader(t *testing.T) {
	s := &session{}
	c := &conn{sess: s, trial: trialFirst}
	s.cost.Store(int64(shareMin) - 1)
	if c.hands(&request{}, true) {
		t.Error("a short command was handed over")
	}
	s.cost.Store(int64(shareMin))
	if c.hands(&request{}, false) {
		t.Error("handed over, and the reader has nothing to do")
	}
	for range 2 {
		r := &request{}
		if !c.hands(r, true) || r.helps != c {
			t.Fatal("nobody helps")
		}
		if c.hands(&request{}, true) {
			t.Fatal("two workers help")
		}
		c.helped.Store(false)
	}
}
