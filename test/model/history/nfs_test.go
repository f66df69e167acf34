package history

import (
	"testing"
	"time"
)

func TestWhatClientsOfNFSMayBeTold(t *testing.T) {
	at := func(kind Kind, when int64, value uint64) Op {
		return Op{Kind: kind, Call: when, Return: when + 1, Value: value}
	}
	named := func(kind Kind, when int64, value uint64, errno string) Op {
		return Op{Kind: kind, Call: when, Return: when + 1, Name: "a", Value: value, Errno: errno, NoLinks: true}
	}
	hold := func(from, until int64, shared bool) Op {
		return Op{Kind: Hold, Call: from, Return: from, Until: until, Shared: shared}
	}
	once := Op{Kind: BlockWrite, Call: 10, Return: 50, Value: 1}
	again := once
	again.Again = true
	for name, c := range map[string]struct {
		ok  bool
		ops []Op
	}{
		"a write is done twice before its answer": {true, []Op{again, at(BlockRead, 20, 1), at(BlockWrite, 30, 2), at(BlockRead, 60, 1)}},
		"the same of one that was sent once":      {false, []Op{once, at(BlockRead, 20, 1), at(BlockWrite, 30, 2), at(BlockRead, 60, 1)}},
		"a write is lost before its answer":       {true, []Op{again, at(BlockRead, 20, 1), at(BlockRead, 30, 0), at(BlockRead, 60, 1)}},
		"a write is lost after its answer":        {false, []Op{again, at(BlockRead, 60, 0)}},
		"a write lands after its answer":          {false, []Op{again, at(BlockWrite, 60, 2), at(BlockRead, 70, 1)}},
		"a write is seen before its call":         {false, []Op{again, at(BlockRead, 1, 1)}},
		"files and directories are removed":       {true, []Op{named(Create, 1, 7, ""), named(Lookup, 3, 7, ""), named(Remove, 5, 0, ""), named(Mkdir, 7, 8, ""), named(Remove, 9, 0, "")}},
		"a removal fails by its own first try":    {false, []Op{named(Create, 1, 7, ""), named(Remove, 5, 0, "noent")}},
		"a lock is shared, and then had alone":    {true, []Op{hold(1, 9, true), hold(2, 4, true), hold(9, 12, false), hold(13, 14, true)}},
		"a shared lock is granted to one alone":   {false, []Op{hold(1, 9, true), hold(2, 4, true), hold(5, 6, false)}},
		"a lock that one has alone is shared":     {false, []Op{hold(1, 9, false), hold(2, 4, true)}},
	} {
		if err := Check(c.ops, time.Minute, t.TempDir()); (err == nil) != c.ok {
			t.Errorf("%s: %v", name, err)
		}
	}
}
