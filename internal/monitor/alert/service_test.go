package alert

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

const second, minute, hour = time.Second, time.Minute, time.Hour

func TestOneEventIsOneMessageAndASecondWhenItIsOver(t *testing.T) {
	inWorld(t, func(w *world) {
		w.wrong(lost("n3")...)
		w.within(30 * second)
		m := w.within(5*second, "node/n3 begins")[0]
		if want := "[ashlar c] critical: node_down n3; groups_one_copy"; m.Subject() != want || len(m.Alerts[0].Problems) != 5 {
			w.t.Errorf("%s\n%s", m.Subject(), m.Text())
		}
		w.within(hour)
		w.wrong(oneReplica) // it is back, and catches up
		w.within(10 * minute)
		w.wrong(risk("degraded", wire.ProblemGroupsDegraded, "", ""))
		w.within(10 * minute)
		w.wrong()
		w.within(30 * second)
		if m := w.within(5*second, "node/n3 over")[0]; !strings.Contains(m.Text(), "resolved after 1h20m35s") {
			w.t.Error(m.Text())
		}
		w.within(2 * hour)
	})
}

func TestAnEffectThatIsSeenFirstFindsItsCause(t *testing.T) {
	inWorld(t, func(w *world) {
		w.wrong(oneReplica)
		w.pass(5 * second)
		w.wrong(append(lost("n3"), risk("degraded", wire.ProblemNodeSilent, "n2", "n2"))...)
		w.pass(5 * second)
		w.wrong(lost("n3")...)
		w.within(minute, "node/n3 begins")
		w.wrong()
		w.within(minute, "node/n3 over")
	})
}

func TestWhatIsShortIsNotTold(t *testing.T) {
	inWorld(t, func(w *world) {
		w.wrong(lost("n2")...)
		w.within(25 * second)
		w.wrong(full)
		w.within(5 * minute)
		w.within(5*second, "disk_full/7 begins")
		w.wrong()
		w.within(25 * second)
		w.wrong(full)
		w.within(23 * hour)
		w.within(2*hour, "disk_full/7 lasts")
	})
}

func TestWhatComesTogetherIsToldTogetherAndAgainIfItGetsWorse(t *testing.T) {
	inWorld(t, func(w *world) {
		w.wrong(lost("n3")...)
		w.pass(10 * second)
		w.wrong(lost("n3", failed)...)
		w.within(hour, "node/n3 begins, disk/4 begins")
		w.wrong(lost("n3", failed, noReplica)...)
		w.within(hour, "disk/4 worse")
		w.wrong(failed)
		w.within(hour, "node/n3 over")
	})
}

func TestWhatIsNotSeenIsNotOver(t *testing.T) {
	inWorld(t, func(w *world) {
		w.wrong(full)
		w.within(hour, "disk_full/7 begins")
		w.wrong(lost("n3")...) // whose disk it is
		w.within(hour, "node/n3 begins")
		w.do(func() { w.look.Problems, w.look.Partial = nil, true })
		w.within(hour)
		w.do(func() { w.look.Partial = false })
		w.within(minute, "disk_full/7 over, node/n3 over")
	})
}

// The receiver takes 8 s to answer, so the leader dies before, during and after each delivery.
func TestALeaderMayDieAtAnyMoment(t *testing.T) {
	for at := time.Duration(0); at < 50*second; at += 2 * second {
		inWorld(t, func(w *world) {
			w.do(func() { w.slow = 8 * second })
			w.wrong(failed)
			w.pass(at)
			w.kill("n1")
			w.elect("n2")
			w.start("n1")
			w.within(2*minute, "disk/4 begins")
			w.wrong()
			w.pass(at)
			w.kill("n2")
			w.elect("n3")
			w.within(2*minute, "disk/4 over")
		})
	}
}

func TestLeadersThatDoNotLastStillTell(t *testing.T) {
	inWorld(t, func(w *world) {
		w.wrong(failed)
		for i := range 9 {
			w.elect(fmt.Sprint("n", i%3+1))
			w.pass(20 * second)
		}
		w.told("ops", "disk/4 begins")
	})
}

func TestMessagesWaitForTheirReceiverAlone(t *testing.T) {
	inWorld(t, func(w *world) {
		w.add(Receiver{Name: "pager"})
		w.do(func() { w.blocked = []string{"pager", "n1", "n2"} })
		w.wrong(failed)
		w.within(35*second, "disk/4 begins")
		w.wrong()
		w.within(hour, "disk/4 over")
		if r, _ := Problems(w.t.Context(), &w.docs); len(r) != 1 || r[0].Subject != "pager" {
			w.t.Errorf("status says %v", r)
		}
		w.kill("n1")
		w.elect("n2")
		w.pass(hour)
		w.do(func() { w.blocked = nil })
		w.within(retryMax + 5*second)
		w.told("pager", "disk/4 begins", "disk/4 over")
		if r, _ := Problems(w.t.Context(), &w.docs); len(r) != 0 {
			w.t.Errorf("status says %v", r)
		}
	})
}

func TestANewReceiverIsToldWhatItAsksFor(t *testing.T) {
	inWorld(t, func(w *world) {
		w.wrong(full, failed)
		w.within(hour, "disk/4 begins, disk_full/7 begins")
		w.add(Receiver{Name: "pager", Critical: true})
		w.within(minute)
		w.wrong()
		w.pass(minute)
		w.told("pager", "disk/4 begins", "disk/4 over")
	})
}

func TestASilenceLastsItsTimeWhoeverLeads(t *testing.T) {
	for _, what := range []string{"n3", wire.ProblemNodeDown, All} {
		inWorld(t, func(w *world) {
			w.silence(what, hour)
			w.wrong(lost("n3")...)
			for _, name := range []string{"n2", "n3", "n1"} {
				w.elect(name)
				w.within(20 * minute)
			}
			w.within(4*minute, "node/n3 begins")
			w.elect("n2")
			w.wrong(lost("n3", noReplica)...)
			w.within(minute, "node/n3 worse")
		})
	}
}

func TestASilenceHidesNothingElse(t *testing.T) {
	inWorld(t, func(w *world) {
		w.silence("n3", 9*hour)
		w.wrong(lost("n3")...)
		w.within(hour)
		w.wrong(lost("n3", noReplica)...)
		w.within(minute, "node/n3 begins")
		w.wrong(lost("n3", failed)...)
		w.within(minute, "disk/4 begins")
	})
}

var (
	fewShards = risk("at risk", wire.ProblemShardsDegraded, "p", "")
	paused    = risk("warning", wire.ProblemTierPaused, "p", "")
	retaining = risk("warning", wire.ProblemTierRetaining, "p", "")
)

func TestTheProblemsOfAColdTierJoinTheAlertOfTheirCause(t *testing.T) {
	for key, cause := range map[string][]wire.Problem{"node/n3": lost("n3"), "disk/4": {failed}} {
		inWorld(t, func(w *world) {
			w.wrong(append([]wire.Problem{paused, fewShards, retaining}, cause...)...)
			if m := w.within(hour, key+" begins")[0]; len(m.Alerts[0].Problems) != len(cause)+3 || m.Alerts[0].Problems[0].Node == "" {
				w.t.Error(m.Text())
			}
			w.wrong(paused, fewShards) // the cause is gone, and the rebuild continues
			w.within(hour)
			w.wrong(paused) // the disks have become full meanwhile
			w.within(hour, "tier_paused/p begins, "+key+" over")
		})
	}
}

func TestASilenceOfANodeCoversItsShardsButNoUnreadableData(t *testing.T) {
	for key, problem := range map[string]wire.Problem{
		"node/n3":       risk("unavailable", wire.ProblemShardsUnavailable, "p", ""),
		"node/n3 ":      risk("at risk", wire.ProblemShardsBlocked, "p", ""),
		"blocks_lost/7": risk("degraded", wire.ProblemBlocksLost, "7", "n3"),
	} {
		inWorld(t, func(w *world) {
			w.silence("n3", 9*hour)
			w.wrong(lost("n3", fewShards, paused, retaining)...)
			w.within(hour)
			w.wrong(lost("n3", fewShards, paused, retaining, problem)...)
			w.within(minute, strings.TrimSpace(key)+" begins")
		})
	}
}

// The second node that is lost brings no new kind of effect, if its groups are others.
func TestASecondCauseIsAsUrgentAsTheFirst(t *testing.T) {
	inWorld(t, func(w *world) {
		w.add(Receiver{Name: "pager", Critical: true})
		w.silence("n3", 9*hour)
		w.wrong(lost("n3")...)
		w.within(hour)
		other := risk("warning", wire.ProblemNodeDown, "n9", "n9")
		w.wrong(lost("n3", other)...)
		w.pass(35 * second)
		w.told("pager", "node/n9 begins")
		w.wrong(lost("n3")...)
		w.pass(35 * second)
		w.told("pager", "node/n9 over")
	})
}

func TestOfWhatFlapsTheSumIsTold(t *testing.T) {
	flap := func(w *world, each time.Duration) {
		for range 12 {
			w.wrong(failed)
			w.pass(each)
			w.wrong()
			w.pass(each)
		}
	}
	inWorld(t, func(w *world) {
		flap(w, 2*minute)
		w.within(55*minute, "disk/4 begins", "disk/4 over", "disk/4 begins", "disk/4 over", "disk/4 flaps")
		if m := w.within(2*hour, "disk/4 over")[0]; !strings.Contains(m.Text(), "occurred 10 times") {
			w.t.Error(m.Text())
		}
		flap(w, 10*second) // never for long enough
		w.within(2*hour, "disk/4 flaps", "disk/4 over")
	})
}

func TestOneOfThoseWhoAreLeftSaysThatNobodyLeads(t *testing.T) {
	inWorld(t, func(w *world) {
		w.kill("n1", "n2", "n3")
		w.elect("")
		w.start("n3")
		w.start("n2")
		w.within(minute)
		if m := w.within(15*second, "no_leader begins")[0]; m.Node != "n2" {
			w.t.Error(m.Text())
		}
		w.kill("n2")
		w.start("n2")
		w.start("n1")
		w.within(hour)
		w.elect("n3")
		w.within(hour, "no_leader over")

		w.silence(All, hour)
		w.pass(30 * minute)
		w.elect("")
		w.within(30 * minute)
		w.within(3*minute, "no_leader begins")
	})
}

func TestALeaderThatCanNotStoreSaysThat(t *testing.T) {
	inWorld(t, func(w *world) {
		w.do(func() { w.full = true })
		w.wrong(failed)
		if m := w.within(hour, "no_leader begins")[0]; !strings.Contains(m.Subject(), "no room") {
			w.t.Error(m.Subject())
		}
	})
}

func TestTheHeartBeatsWhileSomebodyLeads(t *testing.T) {
	inWorld(t, func(w *world) {
		w.add(Receiver{Name: "outside", Kind: Heartbeat, Every: 60})
		w.wrong(failed)
		w.pass(hour - second)
		w.elect("")
		w.pass(hour)
		if n := len(w.take("outside")); n != 60 {
			w.t.Errorf("%d beats", n)
		}
	})
}

func TestAnAddressThatMovesIsToldWithItsCause(t *testing.T) {
	inWorld(t, func(w *world) {
		own := func(name string) { w.do(func() { w.look.Owners = map[string]string{"192.0.2.1": name} }) }
		w.add(Receiver{Name: "keepalived", Moves: true})
		own("n3")
		w.within(minute + second)
		w.wrong(lost("n3")...)
		own("n2")
		w.within(minute, "node/n3 begins, n3>n2")
		own("n1")
		w.within(minute)
		if m := w.told("keepalived", "node/n3 begins, n3>n2", "n2>n1")[1]; m.Subject() != "[ashlar c] n1: address 192.0.2.1 taken over from n2" {
			w.t.Error(m.Subject())
		}
	})
}

func TestAHealthyClusterWritesNothingAndWithoutReceiversAsksNothing(t *testing.T) {
	inWorld(t, func(w *world) {
		w.do(func() { w.writes = 0 })
		w.within(hour)
		w.must(w.config().Remove(w.t.Context(), &w.docs, "ops"))
		w.pass(second)
		w.do(func() { w.reads = 0 })
		w.within(hour)
		if w.reads != 0 || w.writes != 0 {
			w.t.Errorf("%d reads, %d writes", w.reads, w.writes)
		}
	})
}

func TestAThousandDisksAreOneMessage(t *testing.T) {
	inWorld(t, func(w *world) {
		for i := range ReceiversMax - 1 {
			w.add(Receiver{Name: fmt.Sprint("r", i)})
		}
		var all []wire.Problem
		for i := range 1000 {
			p := risk("degraded", []string{wire.ProblemDiskFull, wire.ProblemDiskFailed, wire.ProblemDiskDamaged}[i%3], fmt.Sprint(i), "n2")
			p.What += strings.Repeat("x", lineMax)
			all = append(all, p)
		}
		w.wrong(all...)
		w.pass(minute)
		if got := w.take("ops"); len(got) != 1 || got[0].Omitted < 900 || got[0].Status() != "critical" {
			w.t.Fatalf("%d messages", len(got))
		}
		w.elect("n2")
		w.wrong(lost("n3", all[9:]...)...)
		w.pass(minute)
		if got := w.take("ops"); len(got) != 1 || got[0].Alerts[0].Key != "node/n3" || got[0].Alerts[1].Change != Over {
			w.t.Fatalf("%d messages", len(got))
		}
	})
}

func TestMessagesThatAreGivenUpAreCounted(t *testing.T) {
	var s alertState
	for range waitingMax + 5 {
		s.post(1, Message{})
	}
	if len(s.Outbox) != waitingMax || s.Outbox[0].Message.Lost != 5 {
		t.Errorf("%d wait, %d are lost", len(s.Outbox), s.Outbox[0].Message.Lost)
	}
}

func FuzzDocuments(f *testing.F) {
	conf := &Config{Settings: Defaults, Receivers: []Receiver{{ID: 1}}}
	var s alertState
	for range 2 {
		s.decide(conf, &Look{Problems: lost("n1")}, minute, Message{})
		f.Add(encode(&s), encode(Defaults))
	}
	f.Add([]byte(`{"alerts":[null,{"key":"node/n1","told":{"1":-1}}]}`), []byte(`{"flapping":-1}`))
	f.Fuzz(func(t *testing.T, stored, doc []byte) {
		conf := configOf([]ashlar.Document{{Name: settingsName, Value: doc}, {Name: receiverPrefix + "r", Version: 1, Value: doc}, {Name: silencePrefix + "s", Value: doc}})
		s := parseState(stored)
		for _, problems := range [][]wire.Problem{lost("n1"), {oneReplica}, nil, nil} {
			s.decide(conf, &Look{Problems: problems}, hour, Message{})
		}
		if back := parseState(encode(s)); back.Clock != s.Clock {
			t.Errorf("%s is not read back", encode(s))
		}
	})
}
