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
