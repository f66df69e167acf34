package scsi

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
)

// gate lets a test hold operations of the device and see them begin.
type gate struct {
	begun chan string
	open  chan struct{}
}

// hold makes every operation of a kind wait until the gate opens or its context
// ends.
func hold(f *fixture, kind string) *gate {
	g := &gate{begun: make(chan string, 64), open: make(chan struct{})}
	f.dev.Before = func(ctx context.Context, op string) error {
		if op != kind {
			return nil
		}
		g.begun <- op
		select {
		case <-g.open:
			return nil
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return g
}

// running is a command whose result is still to come.
type running struct {
	reply
	wg sync.WaitGroup
}

func start(n *Nexus, c *Command) *running {
	r := &running{}
	task := n.Begin(c)
	r.wg.Go(func() {
		defer task.Release()
		res, ok := task.Run(context.Background())
		r.reply = reply{res, ok}
		r.In, r.Sense = append([]byte(nil), r.In...), append([]byte(nil), r.Sense...)
	})
	return r
}

func (r *running) wait() reply {
	r.wg.Wait()
	return r.reply
}

func read1(tag uint64, attr TaskAttribute) *Command {
	return &Command{LUN: lun1, Tag: tag, Attr: attr, CDB: unhex(cdb10(0x28, 0, 0, 1)), InMax: 512}
}

func write1(tag uint64, lba uint32) *Command {
	return &Command{LUN: lun1, Tag: tag, CDB: unhex(cdb10(0x2a, 0, lba, 1)), Out: pattern(1, 512, 9)}
}

// SAM-5 §8.9: how many of the tasks may run at once, as they were begun.
func TestOrderOfTasks(t *testing.T) {
	for _, c := range []struct {
		attrs  []TaskAttribute
		expect []int // tasks that run after each end of those that ran
	}{
		{[]TaskAttribute{Simple, Simple, Untagged}, []int{3}},
		{[]TaskAttribute{Simple, Simple, Ordered, Simple, Simple}, []int{2, 1, 2}},
		{[]TaskAttribute{Ordered, Ordered, Simple}, []int{1, 1, 1}},
		{[]TaskAttribute{Ordered, HeadOfQueue, Simple}, []int{2, 1}},
		{[]TaskAttribute{Simple, HeadOfQueue, Ordered}, []int{2, 1}},
	} {
		t.Run(fmt.Sprint(c.attrs), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := setup(t, Config{}, 512)
				n := f.nexus("a", 1)
				begun, end := make(chan bool, len(c.attrs)), make(chan bool)
				f.dev.Before = func(context.Context, string) error { begun <- true; <-end; return nil }
				var all []*running
				for i, a := range c.attrs {
					all = append(all, start(n, read1(uint64(i), a)))
				}
				for _, want := range c.expect {
					synctest.Wait()
					if got := len(begun); got != want {
						t.Fatalf("%d tasks run at once, want %d", got, want)
					}
					for range want {
						<-begun
						end <- true
					}
				}
				for _, r := range all {
					want(t, r.wait(), "good")
				}
			})
		})
	}
}

// Tasks that a transport runs one after the other never wait for each other.
func TestTasksRunInOrder(t *testing.T) {
	f := setup(t, Config{}, 512)
	n := f.nexus("a", 1)
	var all []*Task
	for i, a := range []TaskAttribute{Simple, HeadOfQueue, Ordered, Simple, HeadOfQueue, Ordered} {
		all = append(all, n.Begin(read1(uint64(i), a)))
	}
	for _, task := range all {
		if r, ok := task.Run(t.Context()); !ok || r.Status != Good {
			t.Errorf("ended with %v, %v", r.Status, ok)
		}
		task.Release()
	}
	want(t, send(n, read1(9, ACA)), "49/00") // SAM-5 §8.9.5: there is no ACA
}

// SAM-5 §7.2, §7.3, §7.5: aborted tasks get no response, and have ended when the
// function is complete.
func TestAbort(t *testing.T) {
	f := setup(t, Config{}, 512)
	n, other := f.nexus("a", 1), f.nexus("b", 1)
	g := hold(f, "write")
	manage := func(fn Function, tag uint64, want Response) {
		t.Helper()
		if got := n.Manage(t.Context(), fn, lun1, tag); got != want {
			t.Errorf("function %d of tag %d: response %d, want %d", fn, tag, got, want)
		}
	}
	one, two, theirs := start(n, write1(1, 0)), start(n, write1(2, 0)), start(other, write1(1, 1))
	for range 3 {
		<-g.begun
	}
	manage(QueryTask, 1, FunctionSucceeded)
	manage(AbortTask, 7, NoSuchTask)
	if got := n.Manage(t.Context(), AbortTask, [8]byte{}, 1); got != FunctionComplete { // tags are the nexus's, not the LUN's
		t.Errorf("aborting task 1: response %d", got)
	}
	want(t, one.wait(), "no response")
	manage(QueryTask, 1, FunctionComplete)
	manage(QueryTaskSet, 0, FunctionSucceeded)
	manage(ClearTaskSet, 0, FunctionComplete)
	want(t, two.wait(), "no response")
	manage(QueryTaskSet, 0, FunctionComplete)
	close(g.open)
	want(t, theirs.wait(), "good") // TST = 001b: another nexus has its own task set

	waiting := n.Begin(write1(3, 0)) // aborted before it runs
	manage(AbortTaskSet, 0, FunctionComplete)
	if r, ok := waiting.Run(t.Context()); ok {
		t.Errorf("an aborted task ended with %v", r.Status)
	}
	waiting.Release()
	if got := n.Manage(t.Context(), AbortTaskSet, [8]byte{0, 9}, 0); got != NoSuchLUN {
		t.Errorf("a LUN that is not there: response %d", got)
	}
	manage(ClearACA, 0, FunctionNotSupported)
	manage(TaskReassign, 0, FunctionNotSupported)
}

// SAM-5 §6.3.3: everybody's tasks end, everybody is told, and with TAS = 1 others
// get TASK ABORTED (SPC-4 §7.5.8).
func TestLogicalUnitReset(t *testing.T) {
	f := setup(t, Config{}, 512)
	n, other := f.nexus("a", 1), f.nexus("b", 2)
	g := hold(f, "write")
	mine, theirs := start(n, write1(1, 0)), start(other, write1(1, 1))
	<-g.begun
	<-g.begun
	if r := n.Manage(t.Context(), LogicalUnitReset, lun1, 0); r != FunctionComplete {
		t.Fatalf("response %d", r)
	}
	want(t, mine.wait(), "no response")
	want(t, theirs.wait(), "status 40")
	for _, n := range []*Nexus{n, other} {
		if got := f.ready(n); got != "29/03" {
			t.Errorf("after a reset: %s", got)
		}
	}
	for fn, code := range map[Function]string{TargetWarmReset: "29/02", TargetColdReset: "29/02", ITNexusReset: "29/07"} {
		if r := n.Manage(t.Context(), fn, lun1, 0); r != FunctionComplete {
			t.Fatalf("function %d: response %d", fn, r)
		}
		if got := f.ready(n); got != code {
			t.Errorf("after function %d: %s, want %s", fn, got, code)
		}
		f.ready(other)
	}
}

// I-7: what a nexus began is not applied after Close returned.
func TestNothingIsAppliedAfterClose(t *testing.T) {
	f := setup(t, Config{}, 512)
	n := f.nexus("a", 1)
	g := hold(f, "write")
	applying, queued := start(n, write1(1, 0)), n.Begin(write1(2, 0))
	<-g.begun
	n.Close()
	close(g.open)
	late := n.Begin(write1(3, 0))
	for _, task := range []*Task{queued, late} {
		if r, ok := task.Run(t.Context()); ok {
			t.Errorf("a task of a closed nexus ended with %v", r.Status)
		}
		task.Release()
	}
	want(t, applying.wait(), "no response")
	if got := do(f.nexus("b", 1), cdb10(0x28, 0, 0, 1)).In; got[1] != 0 {
		t.Error("something was written")
	}
	n.Close() // again is no harm
}

// A nexus takes the place of one with its name, whose commands have ended then.
func TestANexusReplacesItsPredecessor(t *testing.T) {
	f := setup(t, Config{}, 512)
	old := f.nexus("a", 1)
	g := hold(f, "write")
	r := start(old, write1(1, 0))
	<-g.begun
	n := f.nexus("a", 1)
	r.wg.Wait()
	want(t, r.reply, "no response")
	f.dev.Before = nil
	want(t, do(n, cdb10(0x28, 0, 0, 1)), "good")
	want(t, do(old, cdb10(0x28, 0, 0, 1)), "no response")
}

func TestTaskSetFull(t *testing.T) {
	f := setup(t, Config{}, 512)
	n := f.nexus("a", 1)
	var all []*Task
	for i := range tasksMax + 1 {
		all = append(all, n.Begin(read1(uint64(i), Simple)))
	}
	for i, task := range all {
		r, ok := task.Run(t.Context())
		if full := i == tasksMax; !ok || (r.Status == TaskSetFull) != full {
			t.Errorf("task %d ended with %v, %v", i, r.Status, ok)
		}
		task.Release()
	}
}

// A device that waits for the context of a task sees it end, and so do contexts
// made from it.
func TestContextOfATask(t *testing.T) {
	f := setup(t, Config{}, 512)
	n := f.nexus("a", 1)
	type key struct{}
	begun := make(chan bool)
	f.dev.Before = func(ctx context.Context, _ string) error {
		if ctx.Value(key{}) != "value" {
			t.Error("the value is gone")
		}
		inner, cancel := context.WithCancel(ctx)
		defer cancel()
		begun <- true
		<-inner.Done()
		return ctx.Err()
	}
	for _, end := range []string{"abort", "cancel"} {
		ctx, cancel := context.WithCancel(context.WithValue(t.Context(), key{}, "value"))
		task := n.Begin(write1(1, 0))
		var wg sync.WaitGroup
		wg.Go(func() {
			defer task.Release()
			if _, ok := task.Run(ctx); ok {
				t.Errorf("%s: there was a response", end)
			}
		})
		<-begun
		if end == "abort" {
			n.Manage(t.Context(), AbortTask, lun1, 1)
		} else {
			cancel()
		}
		wg.Wait()
		cancel()
	}
}
