package nfs

import "testing"

// Each is a commit, which a client waits for.
func TestAChangeOfANameIsOneOperationOfTheMasters(t *testing.T) {
	s := newSetting(t)
	p := s.client("one", 0)
	dir := p.at()
	count := func() (n int) {
		for _, op := range []string{"Make", "Remove", "SetAttr", "Commit"} {
			n += s.here.c.Count(op)
		}
		return n
	}
	for i, ops := range [][]op{
		{openOp("f", "o", 3, createExclusive41), closeOp(currentState)}, {remove("f")}, {mkdir("d", 0o755)}, {remove("d")},
	} {
		before := count()
		if p.try("change", ok, dir, ops...); count() != before+1 {
			t.Errorf("change %d takes %d", i, count()-before)
		}
	}
}

// Linux sends a SETATTR too, but only if the reply to OPEN asks for it (TestFilesAreMadeOnce).
func TestASmallFileIsTwoCommitsOneWriteAndOneSync(t *testing.T) {
	s := newSetting(t)
	p := s.client("one", 0)
	dir := p.at()
	counts := func() (n [4]int) {
		n[0], n[1] = s.here.c.Count("Make"), s.here.c.Count("Commit")+s.here.c.Count("SetAttr")
		n[2], n[3] = s.here.c.Requests()
		return n
	}
	want := counts()
	for i := range want {
		want[i]++
	}
	p.try("save", ok, dir, openOp("f", "o", 3, createExclusive41), writeOp(currentState, 0, fileSync, "data"), closeOp(currentState))
	if got := counts(); got != want {
		t.Errorf("creates, other commits, writes and syncs are %v, want %v", got, want)
	}
}
